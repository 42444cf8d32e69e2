{{- /* The programs check their new settings before anything changes. This needs no member. */}}
{{- define "holdfast.check" }}
{{- $name := include "holdfast.name" . }}
{{- $member := get (include "holdfast.memberSettings" . | fromYaml) (print $name "-0.toml") }}
{{- $agent := list . (dict "address" "127.0.0.1:2379" "identity" "agent" "readers" "anybody")
              | include "holdfast.agentSettings" | fromJson }}
{{- /* The agent would open its certificates, which do not exist before the first install. */}}
{{- $agent = set (omit $agent "tls") "endpoints" (list "127.0.0.1:1") }}
{{- if $agent.site_agents }}
{{- $agent = set $agent "site_agents" (list "127.0.0.1:2") }}
{{- end }}
backoffLimit: 0
ttlSecondsAfterFinished: 86400
template:
  metadata: {{- include "holdfast.podMetadata" (list . "check" dict) | nindent 4 }}
  spec:
    {{- include "holdfast.pod" (list . "check") | nindent 4 }}
    restartPolicy: Never
    containers:
      - name: check-config
        {{- include "holdfast.container" (list . "check") | nindent 8 }}
        command:
          - bash
          - -ec
          - |
            cd /run/holdfast
            printf %s "$1" >holdfastd.toml
            printf %s "$2" >agent.json
            holdfastd --check-config --config-file holdfastd.toml
            holdfast-agent --check-config --config agent.json
          - check-config
        args:
          {{- /* Kubernetes would expand $(NAME). */}}
          - {{ replace "$" "$$" $member | toJson }}
          - {{ toJson $agent | replace "$" "$$" | toJson }}
        resources: {{ toJson .Values.agent.resources }}
        volumeMounts:
          - {name: run, mountPath: /run/holdfast}
    volumes:
      - {name: run, emptyDir: {}}
{{- end }}

{{- if eq (toJson .Values.enabled) "false" }}
{{- fail "enabled=false needs `condition: holdfast.enabled` in the parent chart's dependency" }}
{{- end }}
{{- $spec := include "holdfast.check" . | trim }}
{{- /* A Job cannot be changed, so `kubectl apply` needs a new name for each new content. */}}
{{- $suffix := print "-check-config-" (sha256sum $spec | trunc 8) }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "holdfast.metadata" (list . $suffix) | nindent 2 }}
  labels: {{ include "holdfast.labels" (list . "check") }}
  annotations:
    # After a failed pre-rollback hook, Helm would reject every upgrade as "in progress".
    helm.sh/hook: "pre-install,pre-upgrade"
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded"
spec: {{- nindent 2 $spec }}
