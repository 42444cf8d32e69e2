{{- /* The agents from which a new sidecar or node starts while every member is down. */}}
{{- if include "holdfast.siteAgentCount" . }}
{{- $name := include "holdfast.name" . }}
{{- $own := .Values.siteAgents | default dict }}
{{- $storage := $own.storage | default dict }}
{{- $labels := include "holdfast.labels" (list . "site-agent") }}
{{- $prefixes := list }}
{{- range include "holdfast.sitePrefixes" . | fromJsonArray }}
{{- $prefixes = append $prefixes (dict "prefix" .) }}
{{- end }}
{{- $listener := dict "address" "https://0.0.0.0:2382" "serves" "site"
                      "cert_file" "/etc/holdfast/server/tls.crt"
                      "key_file" "/etc/holdfast/server/tls.key" }}
{{- $ofAgent := include "holdfast.agentSettings" (list . $listener) | fromJson }}
{{- $settings := set (omit $ofAgent "site_agents") "prefixes" $prefixes | toPrettyJson }}
{{- $annotations := dict "holdfast/settings" (sha256sum $settings) }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "holdfast.metadata" (list . "-site-agent") | nindent 2 }}
data:
  agent.json: | {{- nindent 4 $settings }}
---
# Gives each site agent a DNS name, whether or not it is ready. One that lacks a prefix still serves
# the others, and its clients decide themselves when to leave it.
apiVersion: v1
kind: Service
metadata:
  {{- include "holdfast.metadata" (list . "-site-agent") | nindent 2 }}
  labels: {{ $labels }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - {name: site, port: 2382}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "holdfast.metadata" (list . "-site-agent") | nindent 2 }}
  labels: {{ $labels }}
spec:
  replicas: {{ include "holdfast.siteAgentCount" . }}
  serviceName: {{ $name }}-site-agent
  # In an outage, one that has lost its data must not hold up the other.
  podManagementPolicy: Parallel
  # A copy that outlasts the installation would be served for a later cluster of the same name.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Delete}
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata: {{- include "holdfast.podMetadata" (list . "site-agent" $annotations) | nindent 6 }}
    spec:
      {{- include "holdfast.pod" (list . "site-agent") | nindent 6 }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {{ $labels }}}
      containers:
        - name: holdfast-agent
          command: [holdfast-agent, --config, /etc/holdfast/settings/agent.json]
          {{- include "holdfast.container" (list . "site-agent") | nindent 10 }}
          resources: {{ $own.resources | default .Values.agent.resources | toJson }}
          ports:
            - {name: site, containerPort: 2382}
            - {name: agent-health, containerPort: 2481}
          startupProbe:
            httpGet: {path: /livez, port: agent-health}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: agent-health}
            timeoutSeconds: 5
            failureThreshold: 6
          # It is ready once it has its data and its table of readers, and stays so in an outage.
          readinessProbe:
            httpGet: {path: /readyz, port: agent-health}
            periodSeconds: 2
            timeoutSeconds: 5
          volumeMounts:
            - {name: cache, mountPath: /var/lib/holdfast-agent}
            {{- range list "settings" "tls" "server" }}
            - {name: {{ . }}, mountPath: /etc/holdfast/{{ . }}, readOnly: true}
            {{- end }}
      volumes:
        - {name: settings, configMap: {name: {{ $name }}-site-agent}}
        - {name: tls, secret: {secretName: {{ $name }}-client-site-agent, defaultMode: 0440}}
        - {name: server, secret: {secretName: {{ $name }}-site-agent-server, defaultMode: 0440}}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: cache}
      spec:
        {{- dict "size" ($storage.size | default "4Gi")
                 "class" ($storage.class | default .Values.members.storage.class)
            | include "holdfast.claim" | nindent 8 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "holdfast.metadata" (list . "-site-agent") | nindent 2 }}
spec:
  maxUnavailable: 1
  # One that has nothing to serve must not block the drain of its node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {{ $labels }}}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "holdfast.metadata" (list . "-site-agent") | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ $labels }}}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 2382}]
      {{- with .Values.networkPolicy.clients }}
      from:
        {{- toYaml . | nindent 8 }}
        {{- with $.Values.agent.daemonSetNamespace }}
        - podSelector: {matchLabels: {{ include "holdfast.labels" (list $ "agent") }}}
          namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ quote . }}}}
        {{- end }}
      {{- end }}
    - ports: [{port: 2481}]
      {{- with .Values.networkPolicy.metrics }}
      from: {{ toJson . }}
      {{- end }}
{{- end }}
{{- end }}
