# An example of a service with an agent in each of its pods, for Kubernetes 1.29 or later.
# The disk caches are deleted with the pod, so a pod that is created during an outage starts only
# from a site agent (docs/run/site-agents.md). Without those, prefer agent-daemonset.yaml.
apiVersion: v1
kind: ConfigMap
metadata:
  name: example-agent
  labels: {app.kubernetes.io/name: example}
data:
  agent.json: |
    {
      // Set these to the client addresses of your members.
      "endpoints": ["10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"],
      // With site agents, a new pod starts while every member is down.
      //"site_agents": ["10.0.0.5:2382", "10.0.0.6:2382"],
      "listen": [
        // The pod is a single service, so it uses the agent's permissions and needs no login.
        {"address": "127.0.0.1:2379", "identity": "agent", "readers": "anybody"},
        {"address": "0.0.0.0:2481", "serves": "health"}
      ],
      "prefixes": [{"prefix": "/config/"}]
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
      # 30 s for the service to stop, and then 13 s for the agent.
      terminationGracePeriodSeconds: 45
      securityContext:
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: holdfast-agent
          image: REGISTRY/holdfast:1.0.0
          # Makes this a sidecar: it starts before the service and stops after it.
          restartPolicy: Always
          command: [holdfast-agent]
          args: [--config, /etc/holdfast/agent.json]
          ports:
            - {name: agent-health, containerPort: 2481}
          # The service starts once every prefix has data to serve. If that takes an hour, the agent
          # is restarted.
          startupProbe:
            httpGet: {path: /readyz, port: agent-health}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 3600
          # Does not depend on the cluster: restarting agents would make an outage worse.
          livenessProbe:
            httpGet: {path: /livez, port: agent-health}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # The mirrors may use up to half of the memory limit.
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
        # Point the service's etcd client at 127.0.0.1:2379.
        - name: service
          image: REGISTRY/YOUR-SERVICE
          # A restricted namespace requires these. Remove them if your image has to run as root.
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
      volumes:
        - name: agent-settings
          configMap: {name: example-agent}
        # Survives a restart of the agent's container.
        - name: agent-copies
          emptyDir: {}
