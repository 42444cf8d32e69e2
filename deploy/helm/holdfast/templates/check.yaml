{{- /* The programs check their new settings before anything changes. This needs no member. */}}
{{- $name := .Release.Name }}
{{- $settings := include (print .Template.BasePath "/settings.yaml") .
                 | splitList "\n---\n" | first | fromYaml }}
{{- $member := get $settings.data (print $name "-0.toml") }}
{{- $agent := list . (dict "address" "127.0.0.1:2379" "identity" "agent")
              | include "holdfast.agentSettings" | fromJson }}
{{- /* The agent would open its certificates, which do not exist before the first install. */}}
{{- $agent = set (omit $agent "tls") "endpoints" (list "127.0.0.1:1") }}
{{- $labels := include "holdfast.labels" (list . "check") }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-check-config
  labels: {{ $labels }}
  annotations:
    # After a failed pre-rollback hook, Helm would reject every upgrade as "in progress".
    helm.sh/hook: "pre-install,pre-upgrade"
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded"
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      {{- include "holdfast.pod" . | nindent 6 }}
      securityContext: {fsGroup: 2379}
      restartPolicy: Never
      containers:
        - name: check-config
          image: {{ include "holdfast.image" . }}
          {{- include "holdfast.restricted" 2379 | nindent 10 }}
          command:
            - bash
            - -ec
            - |
              cd /run/holdfast
              printf %s "$1" >holdfastd.toml
              printf %s "$2" >agent.json
              # The server of 0.14.0 has no such option.
              if [[ $(holdfastd --version) != *" 0.14.0"* ]]; then
                holdfastd --check-config --config-file holdfastd.toml
              fi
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
