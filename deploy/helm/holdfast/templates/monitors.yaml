{{- $settings := .Values.serviceMonitor | default dict }}
{{- if $settings.enabled }}
{{- /* The alerts take a job for one cluster, and tell members from agents by its name. */}}
{{- $cluster := print .Release.Namespace "/" (include "holdfast.name" .) }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "holdfast.metadata" (list . "") | nindent 2 }}
  labels: {{ $settings.labels | default dict | toJson }}
spec:
  # Only the Service of the members' names has this label. It lists unready members too.
  selector: {matchLabels: {{ include "holdfast.scraped" . }}}
  endpoints:
    - port: metrics
      {{- with $settings.interval }}
      interval: {{ quote . }}
      {{- end }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: holdfast/{{ $cluster }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- if include "holdfast.siteAgentCount" . }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "holdfast.metadata" (list . "-site-agent") | nindent 2 }}
  labels: {{ $settings.labels | default dict | toJson }}
spec:
  selector: {matchLabels: {{ include "holdfast.labels" (list . "site-agent") }}}
  podMetricsEndpoints:
    - port: agent-health
      {{- with $settings.interval }}
      interval: {{ quote . }}
      {{- end }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: holdfast-agent/{{ $cluster }}/site}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- with .Values.agent.daemonSetNamespace }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "holdfast.metadata" (list $ "-agent") | nindent 2 }}
  labels: {{ $settings.labels | default dict | toJson }}
spec:
  namespaceSelector: {matchNames: [{{ quote . }}]}
  selector: {matchLabels: {{ include "holdfast.labels" (list $ "agent") }}}
  podMetricsEndpoints:
    - port: agent-health
      {{- with $settings.interval }}
      interval: {{ quote . }}
      {{- end }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: holdfast-agent/{{ $cluster }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_node_name]}
{{- end }}
{{- end }}
