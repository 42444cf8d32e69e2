{{- /* Takes the root and the listener for services. */}}
{{- define "holdfast.agentSettings" -}}
{{ dict "endpoints" (include "holdfast.endpoints" (first .) | splitList ",")
        "tls" (dict "ca_file" "/etc/holdfast/tls/ca.crt" "cert_file" "/etc/holdfast/tls/tls.crt"
                    "key_file" "/etc/holdfast/tls/tls.key")
        "listen" (list (last .) (dict "address" "0.0.0.0:2481" "serves" "health"))
        "disk_dir" "/var/lib/holdfast-agent/copies"
        "prefixes" (first .).Values.agent.prefixes
   | merge (ternary (dict "plain_clients" true) dict (eq (toString (first .).Values.agent.plainClients) "true"))
   | toPrettyJson }}
{{- end }}

{{- define "holdfast.agent" -}}
image: {{ include "holdfast.image" . }}
command: [holdfast-agent, --config, /etc/holdfast/settings/agent.json]
{{ include "holdfast.restricted" 2479 }}
resources: {{ toJson .Values.agent.resources }}
ports:
  - {name: agent-health, containerPort: 2481}
livenessProbe:
  httpGet: {path: /livez, port: agent-health}
  timeoutSeconds: 5
  failureThreshold: 6
volumeMounts:
  - {name: holdfast-settings, mountPath: /etc/holdfast/settings, readOnly: true}
  - {name: holdfast-tls, mountPath: /etc/holdfast/tls, readOnly: true}
  - {name: holdfast-cache, mountPath: /var/lib/holdfast-agent}
{{- end }}

{{- $name := .Release.Name }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-sidecar
data:
  agent.json: |
    {{- list . (dict "address" "127.0.0.1:2379" "identity" "agent")
        | include "holdfast.agentSettings" | nindent 4 }}
  # Adds an agent to the pods of a workload, with `kubectl patch` or kustomize.
  patch: |
    spec:
      template:
        spec:
          {{- with .Values.image.pullSecrets }}
          imagePullSecrets:
            {{- range . }}
            - name: {{ quote . }}
            {{- end }}
          {{- end }}
          initContainers:
            - name: holdfast-agent
              restartPolicy: Always
              {{- include "holdfast.agent" . | nindent 14 }}
              startupProbe:
                httpGet: {path: /readyz, port: agent-health}
                periodSeconds: 1
                timeoutSeconds: 5
                failureThreshold: 3600
          volumes:
            - {name: holdfast-settings, configMap: {name: {{ $name }}-sidecar}}
            - {name: holdfast-tls, secret: {secretName: {{ $name }}-client-agent}}
            - {name: holdfast-cache, emptyDir: {}}

{{- if .Values.agent.daemonSetNamespace }}
{{- $labels := include "holdfast.labels" (list . "agent") }}
{{- $directory := printf "holdfast-agent.%s.%s" .Release.Namespace $name }}
{{- $settings := list . (dict "address" "unix:/run/holdfast-agent/agent.sock" "identity" "agent")
                 | include "holdfast.agentSettings" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-agent
  namespace: {{ quote .Values.agent.daemonSetNamespace }}
data:
  agent.json: | {{- nindent 4 $settings }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}-agent
  namespace: {{ quote .Values.agent.daemonSetNamespace }}
  labels: {{ $labels }}
spec:
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata:
      labels: {{ $labels }}
      annotations: {holdfast/settings: {{ sha256sum $settings | quote }}}
    spec:
      {{- include "holdfast.pod" . | nindent 6 }}
      priorityClassName: system-node-critical
      tolerations: [{operator: Exists}]
      initContainers:
        # The kubelet creates a hostPath owned by root, and fsGroup does not apply to it.
        - name: directories
          image: {{ include "holdfast.image" . }}
          command: [chown, "2479:2479", /run/holdfast-agent, /var/lib/holdfast-agent]
          securityContext:
            runAsUser: 0
            runAsGroup: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [CHOWN]}
            seccompProfile: {type: RuntimeDefault}
          volumeMounts:
            - {name: holdfast-cache, mountPath: /var/lib/holdfast-agent}
            - {name: socket, mountPath: /run/holdfast-agent}
      containers:
        - name: holdfast-agent
          {{- include "holdfast.agent" . | nindent 10 }}
            - {name: socket, mountPath: /run/holdfast-agent}
          startupProbe:
            httpGet: {path: /livez, port: agent-health}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          readinessProbe:
            httpGet: {path: /readyz, port: agent-health}
            periodSeconds: 2
            timeoutSeconds: 5
      volumes:
        - {name: holdfast-settings, configMap: {name: {{ $name }}-agent}}
        - {name: holdfast-tls, secret: {secretName: {{ $name }}-client-agent}}
        - name: holdfast-cache
          hostPath: {path: /var/lib/{{ $directory }}, type: DirectoryOrCreate}
        - name: socket
          hostPath: {path: /run/{{ $directory }}, type: DirectoryOrCreate}
{{- end }}
