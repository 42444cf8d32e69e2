{{- $clients := .Values.clients | default dict }}
{{- if or (hasKey $clients "root") (hasKey $clients "agent") }}
{{- fail "clients cannot have the names root and agent, which the chart uses" }}
{{- end }}
{{- $mirrored := list }}
{{- range .Values.agent.prefixes }}
{{- $mirrored = append $mirrored .prefix }}
{{- end }}
{{- $users := set (deepCopy $clients) "agent" (dict "read" $mirrored) }}
{{- $limits := .Values.limits | default dict }}
{{- $share := printf "%.4g%%" (divf 100 (max 4 (len $limits))) }}
{{- $run := list .Values .Chart.Version .Release.Revision | toJson | sha256sum | trunc 8 }}
{{- $labels := include "holdfast.labels" (list . "users") }}
# Helm leaves the job of a failed upgrade behind. Only the one that is named here may act.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-users
data:
  run: {{ quote $run }}
{{- if not .Values.members.paused }}
---
# This is not a hook, because an upgrade must also work without a quorum.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-users-{{ $run }}
  labels: {{ $labels }}
spec:
  backoffLimit: 1000
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      {{- include "holdfast.pod" . | nindent 6 }}
      securityContext: {fsGroup: 2379}
      restartPolicy: OnFailure
      # The job of an earlier upgrade must not undo the work of this one.
      terminationGracePeriodSeconds: 1
      containers:
        - name: users
          command: [bash, /etc/holdfast/scripts/users.sh, {{ quote $run }}]
          args:
            {{- range $user, $permissions := $users }}
            - role
            - helm-{{ $user }}-{{ toJson $permissions | sha256sum | trunc 16 }}
            {{- range $kind, $prefixes := $permissions }}
            {{- range $prefixes }}
            - {{ $kind }}
            {{- /* Kubernetes would expand $(NAME). */}}
            - {{ replace "$" "$$" . | toJson }}
            {{- end }}
            {{- end }}
            - user
            - {{ quote $user }}
            {{- end }}
            {{- range $prefix, $options := $limits }}
            {{- range $name, $value := merge (deepCopy $options) (dict "max-byte-rate" $share) }}
            - option
            - {{ printf "--%s=%s" $name (toJson $value | trimAll "\"") | replace "$" "$$" | toJson }}
            {{- end }}
            - limit
            - {{ replace "$" "$$" $prefix | toJson }}
            {{- end }}
          {{- include "holdfast.admin" . | nindent 10 }}
          resources: {{ toJson .Values.backup.resources }}
          volumeMounts:
            - {name: users, mountPath: /etc/holdfast/users, readOnly: true}
            - {name: scripts, mountPath: /etc/holdfast/scripts, readOnly: true}
            - {name: root, mountPath: /etc/holdfast/root, readOnly: true}
      volumes:
        - {name: users, configMap: {name: {{ .Release.Name }}-users}}
        - {name: scripts, configMap: {name: {{ .Release.Name }}-scripts}}
        - {name: root, secret: {secretName: {{ .Release.Name }}-client-root, defaultMode: 0440}}
{{- end }}
