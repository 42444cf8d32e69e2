{{- $labels := include "holdfast.labels" (list . "member") }}
# Gives each member a DNS name, whether or not it is ready. Its own name leads to all members, for
# clients that need stale reads without a quorum.
apiVersion: v1
kind: Service
metadata:
  {{- include "holdfast.metadata" (list . "-peers") | nindent 2 }}
  labels: {{ merge (fromJson $labels) (include "holdfast.scraped" . | fromJson) | toJson }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
---
# Routes to the members that follow a leader.
apiVersion: v1
kind: Service
metadata:
  {{- include "holdfast.metadata" (list . "") | nindent 2 }}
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
  {{- include "holdfast.metadata" (list . "") | nindent 2 }}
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
        - podSelector: {matchLabels: {{ include "holdfast.labels" (list $ "access") }}}
        - podSelector: {matchLabels: {{ include "holdfast.labels" (list $ "site-agent") }}}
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
