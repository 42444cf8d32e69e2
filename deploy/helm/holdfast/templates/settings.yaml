{{- /* The settings file of each member, by its name. */}}
{{- define "holdfast.memberSettings" }}
{{- $name := include "holdfast.name" . }}
{{- $peers := include "holdfast.peers" . }}
{{- $cluster := list }}
{{- range until (int .Values.members.count) }}
{{- $cluster = printf "%s-%d=https://%s-%d.%s:2380" $name . $name . $peers | append $cluster }}
{{- end }}
{{- range until (int .Values.members.count) }}
{{- $pod := printf "%s-%d" $name . }}
{{- $own := dict
  "name" $pod
  "data-dir" "/var/lib/holdfast/data"
  "listen-client-urls" "https://0.0.0.0:2379"
  "listen-peer-urls" "https://0.0.0.0:2380"
  "listen-metrics-urls" "http://0.0.0.0:2381"
  "advertise-client-urls" (printf "https://%s.%s:2379" $pod $peers)
  "initial-advertise-peer-urls" (printf "https://%s.%s:2380" $pod $peers)
  "initial-cluster" (join "," $cluster)
  "root-password-file" "/etc/holdfast/root-password/password"
  "cert-file" "/etc/holdfast/server/tls.crt"
  "key-file" "/etc/holdfast/server/tls.key"
  "trusted-ca-file" "/etc/holdfast/server/ca.crt"
  "client-cert-auth" true
  "peer-cert-file" "/etc/holdfast/peer/tls.crt"
  "peer-key-file" "/etc/holdfast/peer/tls.key"
  "peer-trusted-ca-file" "/etc/holdfast/peer/ca.crt" }}
{{- range $key, $value := $.Values.members.settings }}
{{- if or (hasKey $own $key) (has $key (list "force-new-cluster" "initial-cluster-state")) }}
{{- fail (printf "members.settings cannot have %s, which the chart manages" $key) }}
{{- end }}
{{- $_ := set $own $key $value }}
{{- end }}
{{ $pod }}.toml: |
  {{- range $key, $value := $own }}
  {{ $key }} = {{ toJson $value }}
  {{- end }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "holdfast.metadata" (list . "-settings") | nindent 2 }}
data: {{- include "holdfast.memberSettings" . | trim | nindent 2 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "holdfast.metadata" (list . "-scripts") | nindent 2 }}
data: {{- (.Files.Glob "scripts/*").AsConfig | nindent 2 }}
