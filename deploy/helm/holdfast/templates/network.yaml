{{- $labels := include "holdfast.labels" (list . "member") }}
# Gives each member a DNS name, whether or not it is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-peers
  labels: {{ $labels }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
---
# Routes to the members of the quorum, or without one to all that serve stale reads.
apiVersion: v1
kind: Service
metadata:
  name: {{ quote .Release.Name }}
  labels: {{ $labels }}
spec:
  selector: {{ $labels }}
  ports:
    - {name: client, port: 2379}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ quote .Release.Name }}
spec:
  podSelector: {matchLabels: {{ $labels }}}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {matchLabels: {{ $labels }}}
    - ports: [{port: 2379}]
      {{- with .Values.networkPolicy.clients }}
      from:
        {{- toYaml . | nindent 8 }}
        - podSelector: {matchLabels: {{ include "holdfast.labels" (list $ "backup") }}}
        - podSelector: {matchLabels: {{ include "holdfast.labels" (list $ "users") }}}
        {{- with $.Values.agent.daemonSetNamespace }}
        - podSelector: {matchLabels: {{ include "holdfast.labels" (list $ "agent") }}}
          namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ quote . }}}}
        {{- end }}
      {{- end }}
    - ports: [{port: 2381}]
      {{- with .Values.networkPolicy.metrics }}
      from: {{ toJson . }}
      {{- end }}
{{- end }}
