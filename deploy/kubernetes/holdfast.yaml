# A Holdfast cluster of three members: kubectl apply -n NAMESPACE -f holdfast.yaml
# Replace the image's name and the size of the volumes. docs/operations.md, "On Kubernetes", has the rest.

# The members by name, ready or not: they must find each other before they can be ready, and give reads with
# their age without a leader. libholdfast is given these three names:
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
# Any member that is ready: for etcd's clients, which are given one address.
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
# Nodes are emptied one at a time: two members of three are a majority.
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
  # All at once: the first is ready only with a second.
  podManagementPolicy: Parallel
  # With Parallel, a rolling update can delete a second member while one is down. Evict the pods
  # instead, which the PodDisruptionBudget guards (docs/operations.md).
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
      # As in the systemd unit. A member takes two seconds, and longer if much has to be flushed.
      terminationGracePeriodSeconds: 30
      # Else a service called holdfast-name would set HOLDFAST_NAME_PORT, an unknown setting.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 2379
        runAsGroup: 2379
        fsGroup: 2379
        fsGroupChangePolicy: OnRootMismatch
      containers:
        - name: holdfastd
          image: REGISTRY/holdfast:0.12.0
          command: [holdfastd]
          args:
            - --name=$(POD_NAME)
            # A folder in the volume, whose root may hold lost+found.
            - --data-dir=/var/lib/holdfast/data
            - --listen-client-urls=http://0.0.0.0:2379
            - --advertise-client-urls=http://$(POD_NAME).holdfast-peers.$(POD_NAMESPACE).svc:2379
            - --listen-peer-urls=http://0.0.0.0:2380
            - --initial-cluster=holdfast-0=http://holdfast-0.holdfast-peers:2380,holdfast-1=http://holdfast-1.holdfast-peers:2380,holdfast-2=http://holdfast-2.holdfast-peers:2380
            - --initial-cluster-token=holdfast
            # Write `existing` once the cluster runs.
            - --initial-cluster-state=new
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
          # A start reads the whole log, and may copy another member's data first: up to an hour.
          startupProbe:
            httpGet: {path: /livez, port: client}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 720
          # Can it read its own data? A leader is not asked for: a restart would not bring one.
          livenessProbe:
            httpGet: {path: /livez, port: client}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Has it a leader, a vote, and everything written until now? The next member is updated only then.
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
