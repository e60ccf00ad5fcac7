apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: keyval
spec:
  template:
    spec:
      # Drained and tainted machines count, so an evicted pod waits for a free machine: nothing
      # would move it away from another pod's.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Ignore
