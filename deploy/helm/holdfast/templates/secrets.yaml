{{- /* Each Secret is generated once, and then read back from the cluster. */}}
{{- if .Values.tls.generate }}
{{- $name := include "holdfast.name" . }}
{{- $namespace := .Release.Namespace }}
{{- if not (lookup "v1" "Secret" $namespace (print $name "-root-password")) }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "holdfast.metadata" (list . "-root-password") | nindent 2 }}
  annotations: { {{- include "holdfast.lasting" . -}} }
data:
  password: {{ randAlphaNum 32 | b64enc | quote }}
{{- end }}

{{- /* There are two CAs, so that a client's certificate cannot act as a member. */}}
{{- $authorities := dict }}
{{- range $kind := list "client" "member" }}
{{- $secret := printf "%s-ca-%s" $name $kind }}
{{- $ca := "" }}
{{- with (lookup "v1" "Secret" $namespace $secret).data }}
{{- $ca = buildCustomCert (index . "tls.crt") (index . "tls.key") }}
{{- else }}
{{- if lookup "v1" "Secret" $namespace (print $name "-peer") }}
{{- fail (printf "the Secret %s is missing: put it back, because the members trust it" $secret) }}
{{- end }}
{{- $ca = genCAWithKey $secret 3650 (genPrivateKey "ecdsa") }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $secret }}
  namespace: {{ quote $namespace }}
  annotations: { {{- include "holdfast.lasting" $ -}} }
data:
  tls.crt: {{ b64enc $ca.Cert }}
  tls.key: {{ b64enc $ca.Key }}
{{- end }}
{{- $_ := set $authorities $kind $ca }}
{{- end }}

{{- $all := include "holdfast.peers" . }}
{{- $peers := print "*." $all }}
{{- $service := printf "%s.%s.svc" $name $namespace }}
{{- $domain := print "." .Values.clusterDomain }}
{{- $hosts := list $peers (print $peers $domain) $name (print $name "." $namespace)
                   $service (print $service $domain) "localhost"
                   (print $name "-peers") (print $name "-peers." $namespace) $all
                   (print $all $domain) }}
{{- $wanted := dict "server" (dict "cn" "holdfast server" "ca" "client" "hosts" $hosts)
                    "peer" (dict "cn" "holdfast member" "ca" "member" "hosts" (list $peers)) }}
{{- range concat (list "root" "agent") (.Values.clients | default dict | keys) }}
{{- $_ := set $wanted (print "client-" .) (dict "cn" . "ca" "client" "hosts" list) }}
{{- end }}

{{- range $suffix, $one := $wanted }}
{{- $ca := get $authorities $one.ca }}
{{- $inputs := list $one $ca.Cert $.Values.tls.serial | toJson | sha256sum }}
{{- $old := lookup "v1" "Secret" $namespace (print $name "-" $suffix) }}
{{- $data := $old.data }}
{{- if ne $inputs (dig "metadata" "annotations" "holdfast/inputs" "" $old) }}
{{- $new := genSignedCertWithKey $one.cn nil $one.hosts (int $.Values.tls.days) $ca
                                 (genPrivateKey "ecdsa") }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert)
                 "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) }}
{{- end }}
{{- $also := ternary $.Values.agent.daemonSetNamespace "" (eq $suffix "client-agent") }}
{{- range list $namespace $also | compact | uniq }}
{{- if not (deepEqual $data (lookup "v1" "Secret" . (print $name "-" $suffix)).data) }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}-{{ $suffix }}
  namespace: {{ quote . }}
  annotations:
    {{ include "holdfast.lasting" $ }}
    holdfast/inputs: {{ quote $inputs }}
data: {{ toJson $data }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
