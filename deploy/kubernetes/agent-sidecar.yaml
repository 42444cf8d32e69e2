# An example of a service with an agent in each of its pods, for Kubernetes 1.29 or later.
# The copies end with the pod, so one that is made during an outage does not start: where a hostPath is allowed,
# take agent-daemonset.yaml. docs/agent-deploy.md has the rest.
apiVersion: v1
kind: ConfigMap
metadata:
  name: example-agent
  labels: {app.kubernetes.io/name: example}
data:
  agent.json: |
    {
      // The members of holdfast.yaml. From another namespace: holdfast-0.holdfast-peers.NAMESPACE.svc:2379
      "endpoints": ["holdfast-0.holdfast-peers:2379", "holdfast-1.holdfast-peers:2379", "holdfast-2.holdfast-peers:2379"],
      "listen": [
        // The pod is one service: it has the agent's rights, and needs no login of its own.
        {"address": "127.0.0.1:2379", "identity": "agent"},
        {"address": "0.0.0.0:2481", "serves": "health"}
      ],
      "disk_dir": "/var/lib/holdfast-agent/copies",
      "prefixes": [{"prefix": "/config/", "policy": "fail-static"}]
    }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: example
  labels: {app.kubernetes.io/name: example}
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: example}
  template:
    metadata:
      labels: {app.kubernetes.io/name: example}
    spec:
      # The service's own 30 s, and then the agent's 13.
      terminationGracePeriodSeconds: 45
      initContainers:
        - name: holdfast-agent
          image: REGISTRY/holdfast:0.12.0
          # This makes it a sidecar: it starts before the service, runs beside it and ends after it.
          restartPolicy: Always
          command: [holdfast-agent]
          args: [--config, /etc/holdfast/agent.json]
          ports:
            - {name: agent-health, containerPort: 2481}
          # The service starts once every prefix has something to serve. After an hour the agent is started anew.
          startupProbe:
            httpGet: {path: /readyz, port: agent-health}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 3600
          # The store is not asked for: ending agents in an outage would finish what the outage began.
          livenessProbe:
            httpGet: {path: /livez, port: agent-health}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # The copies may take half of the limit.
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 256Mi}
          securityContext:
            runAsNonRoot: true
            runAsUser: 2479
            runAsGroup: 2479
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: agent-settings, mountPath: /etc/holdfast, readOnly: true}
            - {name: agent-copies, mountPath: /var/lib/holdfast-agent}
      containers:
        # Its etcd client is given 127.0.0.1:2379.
        - name: service
          image: REGISTRY/YOUR-SERVICE
      volumes:
        - name: agent-settings
          configMap: {name: example-agent}
        # It outlasts a restart of the agent's container.
        - name: agent-copies
          emptyDir: {}
