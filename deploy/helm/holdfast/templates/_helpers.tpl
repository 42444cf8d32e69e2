{{/* The name of the StatefulSet and of the Service, with which all other names begin. */}}
{{- define "holdfast.name" -}}
{{ $name := .Values.fullnameOverride | default .Release.Name -}}
{{ if not (regexMatch "^[a-z][-a-z0-9]{0,39}$" $name) -}}
{{ fail (print "the release's name, or fullnameOverride, must begin with a letter, "
               "and have no dot and at most 40 characters") -}}
{{ end -}}
{{ $name }}
{{- end }}

{{/* Takes the root and the end of an object's name. */}}
{{- define "holdfast.metadata" -}}
name: {{ print (include "holdfast.name" (first .)) (last .) | quote }}
namespace: {{ quote (first .).Release.Namespace }}
{{- end }}

{{/* Takes the root and a component. The selectors of deploy/kubernetes match none of these. */}}
{{- define "holdfast.labels" -}}
{{ dict "app.kubernetes.io/name" (print "holdfast-chart-" (last .))
        "app.kubernetes.io/instance" (include "holdfast.name" (first .)) | toJson }}
{{- end }}

{{/* The label by which the ServiceMonitor finds the members. It cannot use the label `instance`,
     which Argo CD overwrites on a Service with the name of its application. */}}
{{- define "holdfast.scraped" -}}
{{ dict "holdfast/members-of" (include "holdfast.name" .) | toJson }}
{{- end }}

{{/* The domain of the members' names. */}}
{{- define "holdfast.peers" -}}
{{ include "holdfast.name" . }}-peers.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "holdfast.endpoints" -}}
{{ $name := include "holdfast.name" . -}}
{{ range $n := until (int .Values.members.count) -}}
{{ if $n }},{{ end }}https://{{ $name }}-{{ $n }}.{{ include "holdfast.peers" $ }}:2379
{{- end }}
{{- end }}

{{/* The prefixes of the site agents, as a list in JSON. Their readers apply the policies. */}}
{{- define "holdfast.sitePrefixes" -}}
{{ $prefixes := list -}}
{{ range .Values.agent.prefixes -}}
{{ if ne (toString .policy) "never-stale" }}{{ $prefixes = append $prefixes .prefix }}{{ end -}}
{{ end -}}
{{ toJson $prefixes }}
{{- end }}

{{/* The number of site agents, or an empty text if there are none. Each needs a node of its own,
     and a cluster of one member may have only one node. */}}
{{- define "holdfast.siteAgentCount" -}}
{{ $count := (.Values.siteAgents | default dict).count -}}
{{ if has (toJson $count) (list "null" "\"\"") -}}
{{ $count = ternary 0 (min 2 .Values.members.count) (not .Values.tls.generate) -}}
{{ end -}}
{{ if and (int $count) (ne (include "holdfast.sitePrefixes" .) "[]") }}{{ int $count }}{{ end }}
{{- end }}

{{/* The domain of the site agents' names. */}}
{{- define "holdfast.siteDomain" -}}
{{ include "holdfast.name" . }}-site-agent.{{ .Release.Namespace }}.svc
{{- end }}

{{/* Their URLs, separated by commas. */}}
{{- define "holdfast.siteAgents" -}}
{{ $name := print (include "holdfast.name" .) "-site-agent" -}}
{{ range $n := until (include "holdfast.siteAgentCount" . | int) -}}
{{ if $n }},{{ end }}https://{{ $name }}-{{ $n }}.{{ include "holdfast.siteDomain" $ }}:2382
{{- end }}
{{- end }}

{{- define "holdfast.claim" -}}
accessModes: [ReadWriteOnce]
resources: {requests: {storage: {{ quote .size }}}}
{{- with .class }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* The variables with which holdfastctl logs in as root. */}}
{{- define "holdfast.asRoot" -}}
env:
  - {name: HOLDFAST_ENDPOINTS, value: {{ include "holdfast.endpoints" . | quote }}}
  - {name: HOLDFAST_CACERT, value: /etc/holdfast/root/ca.crt}
  - {name: HOLDFAST_CERT, value: /etc/holdfast/root/tls.crt}
  - {name: HOLDFAST_KEY, value: /etc/holdfast/root/tls.key}
{{- end }}
