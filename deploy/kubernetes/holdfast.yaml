# A Holdfast cluster of three members: kubectl apply -n NAMESPACE -f holdfast.yaml
# Set the image name and the volume size first. See docs/run/install.md#on-kubernetes.
# It has no TLS, authentication or backups. The chart in deploy/helm has all three.

# Gives each member a DNS name, whether or not it is ready. Members must find each other before they
# can become ready, and they serve stale reads without a leader. Give libholdfast these names:
#   holdfast-0.holdfast-peers:2379,holdfast-1.holdfast-peers:2379,holdfast-2.holdfast-peers:2379
apiVersion: v1
kind: Service
metadata:
  name: holdfast-peers
  labels: {app.kubernetes.io/name: holdfast}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: holdfast}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
---
# Routes to any ready member. This is for etcd clients that take a single address. No member is
# ready without a quorum, so clients that need stale reads then use holdfast-peers:2379.
apiVersion: v1
kind: Service
metadata:
  name: holdfast
  labels: {app.kubernetes.io/name: holdfast}
spec:
  selector: {app.kubernetes.io/name: holdfast}
  ports:
    - {name: client, port: 2379}
---
# Lets nodes be drained only one at a time, because the quorum needs two of the three members.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: holdfast}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast
  labels: {app.kubernetes.io/name: holdfast}
spec:
  replicas: 3
  serviceName: holdfast-peers
  # Start all pods at once: the first cannot become ready without a second.
  podManagementPolicy: Parallel
  # With Parallel, a rolling update can delete a second member while one is down. Evict the pods
  # instead, so that the PodDisruptionBudget applies (docs/run/install.md#on-kubernetes).
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app.kubernetes.io/name: holdfast}
  template:
    metadata:
      labels: {app.kubernetes.io/name: holdfast}
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: holdfast}
      # As in the systemd unit. A member stops in two seconds, or longer if it has much to flush.
      terminationGracePeriodSeconds: 30
      # Otherwise a service called holdfast-name would set HOLDFAST_NAME_PORT, which holdfastd
      # rejects as an unknown setting.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 2379
        runAsGroup: 2379
        fsGroup: 2379
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: holdfastd
          image: REGISTRY/holdfast:1.0.0
          command: [holdfastd]
          args:
            - --name=$(POD_NAME)
            # A subdirectory, because the root of the volume may contain lost+found.
            - --data-dir=/var/lib/holdfast/data
            - --listen-client-urls=http://0.0.0.0:2379
            - --advertise-client-urls=http://$(POD_NAME).holdfast-peers.$(POD_NAMESPACE).svc:2379
            - --listen-peer-urls=http://0.0.0.0:2380
            - --initial-cluster=holdfast-0=http://holdfast-0.holdfast-peers:2380,holdfast-1=http://holdfast-1.holdfast-peers:2380,holdfast-2=http://holdfast-2.holdfast-peers:2380
            - --initial-cluster-token=holdfast
            # Change this to `existing` once the cluster is running.
            - --initial-cluster-state=new
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
          # Allows an hour: a starting member reads its whole log, and may first have to copy
          # another member's data.
          startupProbe:
            httpGet: {path: /livez, port: client}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 720
          # Checks that the member can read its own data and is not stuck. It does not require a
          # leader, because a restart would not bring one back.
          livenessProbe:
            httpGet: {path: /livez, port: client}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Ready means that the member has a leader, is a voter, and has applied all earlier
          # writes. The next member can be evicted only then.
          readinessProbe:
            httpGet: {path: /readyz, port: client}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          resources:
            requests: {cpu: "1", memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/holdfast}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
