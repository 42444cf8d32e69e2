{{/* What all pods and containers have in common. Unless it says otherwise, each template takes the
     root and a component. The defaults are here and not in values.yaml, because
     `helm upgrade --reuse-values` leaves out the values that an earlier chart did not have. */}}

{{/* Takes a list of maps, and returns them as one, in JSON. Later keys replace earlier ones. */}}
{{- define "holdfast.overlay" -}}
{{ $all := dict -}}
{{ range . }}{{ range $key, $value := . }}{{ $_ := set $all $key $value }}{{ end }}{{ end -}}
{{ toJson $all }}
{{- end }}

{{/* The same for security contexts, from which an empty value removes a key. */}}
{{- define "holdfast.context" -}}
{{ $all := include "holdfast.overlay" . | fromJson -}}
{{ range $key, $value := $all -}}
{{ if has (toJson $value) (list "null" "\"\"") }}{{ $_ := unset $all $key }}{{ end -}}
{{ end -}}
{{ toJson $all }}
{{- end }}

{{/* The settings of the whole chart, combined with the component's own, in JSON. */}}
{{- define "holdfast.podValues" -}}
{{ $common := (first .).Values -}}
{{ $own := get (dict "member" $common.members "backup" $common.backup "agent" $common.agent
                     "site-agent" $common.siteAgents) (last .) | default dict -}}
{{ $all := dict "tolerations" (concat (default list $common.tolerations)
                                      (default list $own.tolerations))
                "priorityClassName" ($own.priorityClassName | default $common.priorityClassName) -}}
{{ if eq (last .) "agent" -}}
{{ $_ := set $all "priorityClassName" ($all.priorityClassName | default "system-node-critical") -}}
{{ if not $own.tolerations -}}
{{ $_ := set $all "tolerations" (append $all.tolerations (dict "operator" "Exists")) -}}
{{ end -}}
{{ end -}}
{{ range list "podLabels" "podAnnotations" "nodeSelector" "affinity" "podSecurityContext"
              "securityContext" -}}
{{ $layers := list (get $common . | default dict) (get $own . | default dict) -}}
{{ $_ := include "holdfast.overlay" $layers | fromJson | set $all . -}}
{{ end -}}
{{ toJson $all }}
{{- end }}

{{/* A pod's metadata. Takes the root, a component, and the chart's own annotations. */}}
{{- define "holdfast.podMetadata" -}}
{{ $given := include "holdfast.podValues" (initial .) | fromJson -}}
labels: {{ list $given.podLabels (include "holdfast.labels" (initial .) | fromJson)
           | include "holdfast.overlay" }}
annotations: {{ list $given.podAnnotations (last .) | include "holdfast.overlay" }}
{{- end }}

{{/* Takes the root. */}}
{{- define "holdfast.pullSecrets" -}}
{{ with .Values.image.pullSecrets -}}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "holdfast.pod" -}}
{{ $given := include "holdfast.podValues" . | fromJson -}}
{{ if has (last .) (list "member" "site-agent") -}}
{{ $field := "requiredDuringSchedulingIgnoredDuringExecution" -}}
{{ $apart := $given.affinity.podAntiAffinity | default dict -}}
{{ $term := dict "topologyKey" "kubernetes.io/hostname"
                 "labelSelector" (dict "matchLabels" (include "holdfast.labels" . | fromJson)) -}}
{{ $_ := append (get $apart $field | default list) $term | set $apart $field
         | set $given.affinity "podAntiAffinity" -}}
{{ end -}}
{{ if eq (last .) "site-agent" -}}
{{ $field := "preferredDuringSchedulingIgnoredDuringExecution" -}}
{{ $apart := $given.affinity.podAntiAffinity -}}
{{ $members := include "holdfast.labels" (list (first .) "member") | fromJson -}}
{{ $term := dict "topologyKey" "kubernetes.io/hostname"
                 "labelSelector" (dict "matchLabels" $members) -}}
{{ $_ := append (get $apart $field | default list) (dict "weight" 100 "podAffinityTerm" $term)
         | set $apart $field -}}
{{ end -}}
{{ $volumes := dict "fsGroup" 2379 "fsGroupChangePolicy" "OnRootMismatch" -}}
# holdfastd would reject the variables of a Service whose name begins with holdfast.
enableServiceLinks: false
automountServiceAccountToken: {{ eq (last .) "setup" }}
securityContext: {{ list (ternary dict $volumes (eq (last .) "agent")) $given.podSecurityContext
                    | include "holdfast.context" }}
{{- range $key := list "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
{{- with get $given $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{ include "holdfast.pullSecrets" (first .) }}
{{- end }}

{{/* Takes the root. */}}
{{- define "holdfast.image" -}}
{{ $image := .Values.image -}}
{{ $name := required "set image.repository to where you have pushed the image" $image.repository -}}
image: {{ print $name ":" ($image.tag | default .Chart.AppVersion)
                (empty $image.digest | ternary "" (print "@" $image.digest)) | quote }}
{{- with $image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
{{- end }}

{{/* By default, what the restricted Pod Security Standard asks of a container, in JSON. These
     defaults would hide the pod's settings of the same name, so those replace them. */}}
{{- define "holdfast.securityContext" -}}
{{ $given := include "holdfast.podValues" . | fromJson -}}
{{ $id := ternary 2479 2379 (eq (last .) "agent") -}}
{{ list (dict "runAsNonRoot" true "runAsUser" $id "runAsGroup" $id
              "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true
              "capabilities" (dict "drop" (list "ALL"))
              "seccompProfile" (dict "type" "RuntimeDefault"))
        (pick $given.podSecurityContext "runAsNonRoot" "runAsUser" "runAsGroup" "seccompProfile")
        $given.securityContext | include "holdfast.context" }}
{{- end }}

{{- define "holdfast.container" -}}
{{ include "holdfast.image" (first .) }}
securityContext: {{ include "holdfast.securityContext" . }}
{{- end }}
