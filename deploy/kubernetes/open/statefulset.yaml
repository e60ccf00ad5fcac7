apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: keyval
spec:
  serviceName: keyval-peers
  replicas: 3
  # New nodes wait for each other to form a cluster, so they must start in parallel.
  # Updates replace one node at a time, but begin even if another is down: check first.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  # Deleting or shrinking the StatefulSet by mistake loses no data.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      app.kubernetes.io/name: keyval
  template:
    metadata:
      labels:
        app.kubernetes.io/name: keyval
    spec:
      # Covers preStop, plus 30 seconds for the node to finish its requests and transfer
      # leadership.
      terminationGracePeriodSeconds: 70
      automountServiceAccountToken: false
      # Variables that Kubernetes derives from services, such as KEYVAL_PORT, are not keyval settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # One node per machine, if there are enough usable machines. ../production also keeps the
      # nodes apart during a drain.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: keyval
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: keyval
      containers:
        - name: keyval
          image: keyval
          imagePullPolicy: IfNotPresent
          args: [serve]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: KEYVAL_ID
              value: $(POD_NAME)
            - name: KEYVAL_HADDR
              value: 0.0.0.0:11000
            - name: KEYVAL_RADDR
              value: 0.0.0.0:12000
            # A node is identified by its name, which stays the same when its address changes.
            - name: KEYVAL_HADDR_ADV
              value: $(POD_NAME).keyval-peers.$(POD_NAMESPACE).svc:11000
            - name: KEYVAL_RADDR_ADV
              value: $(POD_NAME).keyval-peers.$(POD_NAMESPACE).svc:12000
            # A new node asks the nodes in KEYVAL_JOIN, and bootstraps only if all of them are new
            # too. After scaling, list all pods there, but keep this number.
            - name: KEYVAL_BOOTSTRAP_EXPECT
              value: "3"
            - name: KEYVAL_JOIN
              value: "\
                keyval-0.keyval-peers.$(POD_NAMESPACE).svc:11000,\
                keyval-1.keyval-peers.$(POD_NAMESPACE).svc:11000,\
                keyval-2.keyval-peers.$(POD_NAMESPACE).svc:11000"
            # Let a node whose files are damaged set them aside, and join its cluster again.
            # The volume needs room for a second copy of the data.
            # - name: KEYVAL_AUTO_REJOIN
            #   value: "true"
            # It must fit the memory limit. It applies to a new cluster; change that of a
            # running one with keyval settings quota_bytes=SIZE.
            - name: KEYVAL_INITIAL_QUOTA
              value: 256MiB
            # The names by which clients reach a secured cluster's service and pods, and browsers
            # reach an open one. For an ingress, add its host as KEYVAL_ALLOWED_HOSTS.
            - name: KEYVAL_CERT_HOSTS
              value: "\
                keyval,keyval.$(POD_NAMESPACE),keyval.$(POD_NAMESPACE).svc,keyval.$(POD_NAMESPACE).svc.cluster.local,\
                $(POD_NAME).keyval-peers,$(POD_NAME).keyval-peers.$(POD_NAMESPACE),\
                $(POD_NAME).keyval-peers.$(POD_NAMESPACE).svc.cluster.local"
            # A subdirectory of the volume, so that the node owns it and can keep it private.
            - name: KEYVAL_DIR
              value: /var/lib/keyval/node
            # Keeps a login made with kubectl exec across updates.
            - name: HOME
              value: /var/lib/keyval
          ports:
            - name: http
              containerPort: 11000
            - name: raft
              containerPort: 12000
          # A node opens its log and reads its newest snapshot before it serves HTTP.
          startupProbe:
            exec:
              command: [keyval, ready, -live]
            periodSeconds: 2
            timeoutSeconds: 6
            failureThreshold: 450
          livenessProbe:
            exec:
              command: [keyval, ready, -live]
            periodSeconds: 20
            timeoutSeconds: 6
            failureThreshold: 6
          readinessProbe:
            exec:
              command: [keyval, ready]
            periodSeconds: 5
            timeoutSeconds: 6
            failureThreshold: 2
          lifecycle:
            preStop:
              # Keep serving until DNS caches have the new address of the pod that was replaced
              # before this one. Drains and parallel StatefulSets do not wait for minReadySeconds.
              sleep:
                seconds: 30
          # All keys are in memory: allow five times the quota, plus 512 MiB. There is no CPU
          # limit, because a throttled node loses leadership.
          resources:
            requests:
              cpu: 500m
              memory: 2Gi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/keyval
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
