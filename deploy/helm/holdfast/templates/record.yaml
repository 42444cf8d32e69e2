{{- /* Helm can refuse values that contradict the record of scripts/setup.sh before it changes
       anything. What is looked up never goes into an object. */}}
{{- $cluster := include "holdfast.name" . }}
{{- $name := print $cluster "-record" }}
{{- $stored := (lookup "v1" "ConfigMap" .Release.Namespace $name).data | default dict }}
{{- /* An installation without any of the old volumes begins afresh. */}}
{{- $known := ternary $stored dict .Release.IsUpgrade }}
{{- range until (int $stored.count) }}
{{- $claim := printf "data-%s-%d" $cluster . }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
{{- $known = $stored }}
{{- end }}
{{- end }}
{{- $count := toString .Values.members.count }}
{{- if and $known (ne $known.count $count) }}
{{- fail (printf "members.count cannot be changed: this cluster has %s members" $known.count) }}
{{- end }}
{{- if and .Release.IsInstall $known.clients (not .Values.clients) }}
{{- fail (print "these clients of the existing cluster would lose their permissions: "
                $known.clients ". Install with its values, or delete the ConfigMap " $name) }}
{{- end }}
# Without Helm's `lookup`, it is the API server that rejects another count. Argo CD applies this
# object first, and stops at the error.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "holdfast.metadata" (list . "-member-count") | nindent 2 }}
  annotations: {argocd.argoproj.io/sync-wave: "-1"}
immutable: true
data: {count: {{ quote $count }}}
