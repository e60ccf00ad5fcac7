apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: keyval
spec:
  serviceName: keyval-peers
  replicas: 3
  # New nodes wait for each other until they have a cluster, so none may wait to be
  # started. Updates go one by one all the same, and wait until each node is ready.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  # For the others to learn the new address of a node before the next one goes.
  minReadySeconds: 5
  # Whoever deletes or shrinks the StatefulSet by mistake loses nothing.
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
      # Of preStop, and half a minute in which a node finishes its requests and has
      # another lead.
      terminationGracePeriodSeconds: 45
      automountServiceAccountToken: false
      # Variables such as KEYVAL_PORT, which Kubernetes makes of services, are not keyval's.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # One node a machine, where there are enough of them. A machine that is gone
      # does not keep its node from moving to another.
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
            # A node is known by its name, which stays when its address changes.
            - name: KEYVAL_HADDR_ADV
              value: $(POD_NAME).keyval-peers.$(POD_NAMESPACE).svc:11000
            - name: KEYVAL_RADDR_ADV
              value: $(POD_NAME).keyval-peers.$(POD_NAMESPACE).svc:12000
            # The nodes that found the cluster. It stays so however many there are later: a
            # node with an empty volume asks these, and founds nothing unless all are as new.
            - name: KEYVAL_BOOTSTRAP_EXPECT
              value: "3"
            - name: KEYVAL_JOIN
              value: "\
                keyval-0.keyval-peers.$(POD_NAMESPACE).svc:11000,\
                keyval-1.keyval-peers.$(POD_NAMESPACE).svc:11000,\
                keyval-2.keyval-peers.$(POD_NAMESPACE).svc:11000"
            # By these, clients reach the nodes of a secured cluster through the service, and
            # browsers those of an open one. For an ingress, add its host as KEYVAL_ALLOWED_HOSTS.
            - name: KEYVAL_CERT_HOSTS
              value: keyval,keyval.$(POD_NAMESPACE),keyval.$(POD_NAMESPACE).svc,keyval.$(POD_NAMESPACE).svc.cluster.local
            # A directory in the volume, so that it is the node's own, and closed to others.
            - name: KEYVAL_DIR
              value: /var/lib/keyval/node
            # Whoever logs in with kubectl exec is still logged in after an update.
            - name: HOME
              value: /var/lib/keyval
          ports:
            - name: http
              containerPort: 11000
            - name: raft
              containerPort: 12000
          # Before HTTP answers, a node opens its log, and reads its newest snapshot.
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
              # It goes on to serve until nobody is sent here any more.
              sleep:
                seconds: 5
          # All keys are in memory. No limit on processor time: a node that has to pause
          # loses the lead.
          resources:
            requests:
              cpu: 500m
              memory: 1Gi
            limits:
              memory: 1Gi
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
