# An agent on every node: kubectl apply -n NAMESPACE -f agent-daemonset.yaml
# Set the image name, endpoints and prefixes first. docs/run/agent.md says how pods reach the agent.
# Its hostPath volumes need a namespace with the Pod Security Standard "privileged".

# Agents read this at startup. To apply a change: kubectl rollout restart daemonset/holdfast-agent
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-agent
  labels: {app.kubernetes.io/name: holdfast-agent}
data:
  agent.json: |
    {
      // Set these to the client addresses of your members.
      "endpoints": ["10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"],
      // With site agents, a new node starts while every member is down.
      //"site_agents": ["10.0.0.5:2382", "10.0.0.6:2382"],
      "listen": [
        // For pods that mount the directory and are in group 2479.
        {"address": "unix:/run/holdfast-agent/agent.sock", "mode": "0660"},
        {"address": "0.0.0.0:2481", "serves": "health"}
      ],
      "prefixes": [{"prefix": "/config/"}]
    }
---
# GKE admits pods of the DaemonSet's priority class only in a namespace that has a quota for it.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: holdfast-agent
  labels: {app.kubernetes.io/name: holdfast-agent}
spec:
  hard: {pods: 1M}
  scopeSelector:
    matchExpressions: [{scopeName: PriorityClass, operator: In, values: [system-node-critical]}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: holdfast-agent
  labels: {app.kubernetes.io/name: holdfast-agent}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: holdfast-agent}
  # Stop the old pod first, because only one agent can use a directory.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 1, maxSurge: 0}
  template:
    metadata:
      labels: {app.kubernetes.io/name: holdfast-agent}
    spec:
      # Run on every node that can run a service, and do not get evicted before the services.
      priorityClassName: system-node-critical
      tolerations:
        - operator: Exists
      # As in the systemd unit. Stopping takes up to 13 s.
      terminationGracePeriodSeconds: 30
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 2479
        runAsGroup: 2479
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        # The kubelet creates a hostPath owned by root, and fsGroup does not apply to it.
        - name: directories
          image: REGISTRY/holdfast:1.0.0
          command: [chown, "2479:2479", /run/holdfast-agent, /var/lib/holdfast-agent]
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [CHOWN]}
          volumeMounts:
            - {name: socket, mountPath: /run/holdfast-agent}
            - {name: copies, mountPath: /var/lib/holdfast-agent}
      containers:
        - name: holdfast-agent
          image: REGISTRY/holdfast:1.0.0
          command: [holdfast-agent]
          args: [--config, /etc/holdfast/agent.json]
          ports:
            - {name: health, containerPort: 2481}
          # The agent listens once it has read and checked its disk caches.
          startupProbe:
            httpGet: {path: /livez, port: health}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          # Does not depend on the cluster: restarting agents would make an outage worse.
          livenessProbe:
            httpGet: {path: /livez, port: health}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Ready means that every prefix has data to serve, of any age. The next node is updated
          # only then.
          readinessProbe:
            httpGet: {path: /readyz, port: health}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          # The mirrors may use up to half of the memory limit.
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: settings, mountPath: /etc/holdfast, readOnly: true}
            - {name: socket, mountPath: /run/holdfast-agent}
            - {name: copies, mountPath: /var/lib/holdfast-agent}
      volumes:
        - name: settings
          configMap: {name: holdfast-agent}
        - name: socket
          hostPath: {path: /run/holdfast-agent, type: DirectoryOrCreate}
        # The disk caches survive the pod, and a reboot of the node.
        - name: copies
          hostPath: {path: /var/lib/holdfast-agent, type: DirectoryOrCreate}
