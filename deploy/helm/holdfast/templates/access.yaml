{{- $name := include "holdfast.name" . }}
{{- $clients := .Values.clients | default dict }}
{{- if or (hasKey $clients "root") (hasKey $clients "agent") }}
{{- fail "clients cannot have the names root and agent, which the chart uses" }}
{{- end }}
{{- $mirrored := list }}
{{- range .Values.agent.prefixes }}
{{- $mirrored = append $mirrored .prefix }}
{{- end }}
{{- $users := set (deepCopy $clients) "agent" (dict "read" $mirrored) }}
{{- if include "holdfast.siteAgentCount" . }}
{{- if hasKey $clients "site-agent" }}
{{- fail "the site agents use the name site-agent: rename that client, or set siteAgents.count=0" }}
{{- end }}
{{- /* The last one lets them ask the members what each user may read. */}}
{{- $read := append (include "holdfast.sitePrefixes" . | fromJsonArray) "holdfast/readers" }}
{{- $_ := set $users "site-agent" (dict "read" $read) }}
{{- end }}
{{- $words := list }}
{{- range $user, $permissions := $users }}
{{- /* Every chart has named the roles like this, so each removes those of the others. */}}
{{- $role := printf "helm-%s-%s" $user (toJson $permissions | sha256sum | trunc 16) }}
{{- $words = concat $words (list "client" $user "role" $role) }}
{{- range $kind, $prefixes := $permissions }}
{{- range $prefixes }}
{{- $words = concat $words (list (ternary "read" "readwrite" (eq $kind "read")) .) }}
{{- end }}
{{- end }}
{{- end }}
{{- $limits := .Values.limits | default dict }}
{{- $share := printf "%.4g%%" (divf 100 (max 4 (len $limits))) }}
{{- range $prefix, $options := $limits }}
{{- range $option, $value := merge (deepCopy $options) (dict "max-byte-rate" $share) }}
{{- $word := printf "--%s=%s" $option (toJson $value | trimAll "\"") }}
{{- $words = concat $words (list "option" $word) }}
{{- end }}
{{- $words = concat $words (list "limit" $prefix) }}
{{- end }}
{{- $labels := include "holdfast.labels" (list . "access") }}
# The loop that keeps the users and roles equal to the values. They are its arguments, so this
# Deployment has rolled out exactly when they are in force.
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "holdfast.metadata" (list . "-access") | nindent 2 }}
  labels: {{ $labels }}
spec:
  # Nothing may write to a cluster that is being recovered.
  replicas: {{ if .Values.members.paused }}0{{ else }}1{{ end }}
  # The loop of the earlier values must not undo the work of this one.
  strategy: {type: Recreate}
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata: {{- include "holdfast.podMetadata" (list . "access" dict) | nindent 6 }}
    spec:
      {{- include "holdfast.pod" (list . "access") | nindent 6 }}
      terminationGracePeriodSeconds: 1
      containers:
        - name: access
          command: [bash, /etc/holdfast/scripts/access.sh, /run/holdfast/ready]
          args:
            {{- range $words }}
            {{- /* Kubernetes would expand $(NAME). */}}
            - {{ replace "$" "$$" . | toJson }}
            {{- end }}
          {{- include "holdfast.container" (list . "access") | nindent 10 }}
          {{- include "holdfast.asRoot" . | nindent 10 }}
          resources: {{ toJson .Values.backup.resources }}
          readinessProbe:
            exec: {command: [test, -e, /run/holdfast/ready]}
            periodSeconds: 2
            timeoutSeconds: 5
          volumeMounts:
            - {name: run, mountPath: /run/holdfast}
            - {name: tmp, mountPath: /tmp}
            - {name: scripts, mountPath: /etc/holdfast/scripts, readOnly: true}
            - {name: root, mountPath: /etc/holdfast/root, readOnly: true}
      volumes:
        - {name: run, emptyDir: {}}
        # Bash passes a long text to a command through a file.
        - {name: tmp, emptyDir: {}}
        - {name: scripts, configMap: {name: {{ $name }}-scripts}}
        - {name: root, secret: {secretName: {{ $name }}-client-root, defaultMode: 0440}}
