{{- /* Takes the root and the listener for services. The default of disk_dir would need a user that
       owns the volume or has a home directory. */}}
{{- define "holdfast.agentSettings" -}}
{{ $siteAgents := include "holdfast.siteAgents" (first .) -}}
{{ dict "endpoints" (include "holdfast.endpoints" (first .) | splitList ",")
        "tls" (dict "ca_file" "/etc/holdfast/tls/ca.crt" "cert_file" "/etc/holdfast/tls/tls.crt"
                    "key_file" "/etc/holdfast/tls/tls.key")
        "listen" (list (last .) (dict "address" "0.0.0.0:2481" "serves" "health"))
        "disk_dir" "/var/lib/holdfast-agent/copies"
        "prefixes" (first .).Values.agent.prefixes
   | merge (empty $siteAgents | ternary dict (dict "site_agents" (splitList "," $siteAgents)))
   | toPrettyJson }}
{{- end }}

{{- /* Takes the root and the name of the settings file. */}}
{{- define "holdfast.agent" -}}
{{ include "holdfast.container" (list (first .) "agent") }}
command: [holdfast-agent, --config, /etc/holdfast/settings/{{ last . }}]
resources: {{ toJson (first .).Values.agent.resources }}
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

{{- $name := include "holdfast.name" . }}
{{- $sidecar := list . (dict "address" "127.0.0.1:2379" "identity" "agent" "readers" "anybody")
                | include "holdfast.agentSettings" }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "holdfast.metadata" (list . "-sidecar") | nindent 2 }}
data:
  sidecar.json: | {{- nindent 4 $sidecar }}
  # A workload keeps the image of its patch. That of 1.0.0 reads this file, and rejects site_agents.
  agent.json: | {{- omit (fromJson $sidecar) "site_agents" | toPrettyJson | nindent 4 }}
  # Adds an agent to the pods of a workload, with `kubectl patch` or kustomize.
  patch: |
    spec:
      template:
        spec:
          {{- include "holdfast.pullSecrets" . | nindent 10 }}
          initContainers:
            - name: holdfast-agent
              restartPolicy: Always
              {{- include "holdfast.agent" (list . "sidecar.json") | nindent 14 }}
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
{{- $annotations := dict "holdfast/settings" (sha256sum $settings) }}
{{- $context := include "holdfast.securityContext" (list . "agent") | fromJson }}
{{- $advice := "the DaemonSet needs runAsUser and runAsGroup: set them in agent.securityContext" }}
{{- $owner := printf "%d:%d" (required $advice $context.runAsUser | int)
                             (required $advice $context.runAsGroup | int) }}
{{- $class := (include "holdfast.podValues" (list . "agent") | fromJson).priorityClassName }}
{{- if and (hasPrefix "system-" $class) (ne (toJson .Values.agent.priorityQuota) "false") }}
---
# GKE admits pods of this class only in a namespace that has a quota for it.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: {{ $name }}-agent
  namespace: {{ quote .Values.agent.daemonSetNamespace }}
spec:
  hard: {pods: 1M}
  scopeSelector:
    matchExpressions: [{scopeName: PriorityClass, operator: In, values: [{{ quote $class }}]}]
{{- end }}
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
    metadata: {{- include "holdfast.podMetadata" (list . "agent" $annotations) | nindent 6 }}
    spec:
      {{- include "holdfast.pod" (list . "agent") | nindent 6 }}
      initContainers:
        # The kubelet creates a hostPath owned by root, and fsGroup does not apply to it.
        - name: directories
          {{- include "holdfast.image" . | nindent 10 }}
          command: [chown, {{ quote $owner }}, /run/holdfast-agent, /var/lib/holdfast-agent]
          securityContext:
            runAsNonRoot: false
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
          {{- include "holdfast.agent" (list . "agent.json") | nindent 10 }}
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
