{{/* Takes the root and a component. The selectors of deploy/kubernetes match none of these. */}}
{{- define "holdfast.labels" -}}
{{ dict "app.kubernetes.io/name" (print "holdfast-chart-" (last .))
        "app.kubernetes.io/instance" (first .).Release.Name | toJson }}
{{- end }}

{{- define "holdfast.image" -}}
{{ $advice := "set image.repository to where you have pushed the image" -}}
{{ print (required $advice .Values.image.repository) ":"
         (.Values.image.tag | default .Chart.AppVersion) | quote }}
{{- end }}

{{/* The domain of the members' names. */}}
{{- define "holdfast.peers" -}}
{{ .Release.Name }}-peers.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "holdfast.endpoints" -}}
{{ range $n := until (int .Values.members.count) -}}
{{ if $n }},{{ end }}https://{{ $.Release.Name }}-{{ $n }}.{{ include "holdfast.peers" $ }}:2379
{{- end }}
{{- end }}

{{/* An annotation for what must outlast a rollback and an uninstall. Helm replaces a hook by
     deleting it first, so render such an object only if it changes. */}}
{{- define "holdfast.lasting" -}}
helm.sh/hook: "pre-install,pre-upgrade"
{{- end }}

{{/* What all pods have in common. */}}
{{- define "holdfast.pod" -}}
# holdfastd would reject the variables of a Service whose name begins with holdfast.
enableServiceLinks: false
automountServiceAccountToken: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* What the restricted Pod Security Standard asks of a container. Takes a user id. */}}
{{- define "holdfast.restricted" -}}
securityContext:
  runAsNonRoot: true
  runAsUser: {{ . }}
  runAsGroup: {{ . }}
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "holdfast.claim" -}}
accessModes: [ReadWriteOnce]
resources: {requests: {storage: {{ quote .size }}}}
{{- with .class }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* A container in which holdfastctl logs in as root. */}}
{{- define "holdfast.admin" -}}
image: {{ include "holdfast.image" . }}
{{ include "holdfast.restricted" 2379 }}
env:
  - {name: HOLDFAST_ENDPOINTS, value: {{ include "holdfast.endpoints" . | quote }}}
  - {name: HOLDFAST_CACERT, value: /etc/holdfast/root/ca.crt}
  - {name: HOLDFAST_CERT, value: /etc/holdfast/root/tls.crt}
  - {name: HOLDFAST_KEY, value: /etc/holdfast/root/tls.key}
{{- end }}
