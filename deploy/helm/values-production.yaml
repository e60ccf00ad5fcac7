
# Keeps the nodes apart while machines are drained. It needs a usable machine for each node.
# Drained and tainted machines count, so an evicted pod waits for a free one.
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: DoNotSchedule
    nodeTaintsPolicy: Ignore
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway
