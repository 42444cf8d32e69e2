{{- define "holdfast.member" -}}
{{ include "holdfast.container" (list . "member") }}
resources: {{ toJson .Values.members.resources }}
env:
  - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
volumeMounts:
  - {name: data, mountPath: /var/lib/holdfast}
  - {name: run, mountPath: /run/holdfast}
  {{- range list "settings" "scripts" "record" "server" "peer" "root-password" }}
  - {name: {{ . }}, mountPath: /etc/holdfast/{{ . }}, readOnly: true}
  {{- end }}
{{- end }}

{{- $name := include "holdfast.name" . }}
{{- $rolls := eq (toString .Values.members.updateStrategy) "RollingUpdate" }}
{{- $settings := include "holdfast.memberSettings" . | sha256sum | dict "holdfast/settings" }}
{{- $labels := include "holdfast.labels" (list . "member") }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "holdfast.metadata" (list . "") | nindent 2 }}
  labels: {{ $labels }}
spec:
  replicas: {{ .Values.members.count }}
  serviceName: {{ $name }}-peers
  podManagementPolicy: Parallel
  # A rolling update ignores the disruption budget, and can delete a member while another is down.
  {{- if and $rolls (not .Values.members.paused) }}
  updateStrategy: {type: RollingUpdate}
  {{- else }}
  updateStrategy: {type: OnDelete}
  {{- end }}
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata: {{- include "holdfast.podMetadata" (list . "member" $settings) | nindent 6 }}
    spec:
      {{- include "holdfast.pod" (list . "member") | nindent 6 }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.members.zoneSpread }}
          labelSelector: {matchLabels: {{ $labels }}}
      {{- if .Values.members.paused }}
      initContainers:
        - name: paused
          command: [bash, /etc/holdfast/scripts/member.sh, wait]
          {{- include "holdfast.member" . | nindent 10 }}
      {{- end }}
      containers:
        - name: holdfastd
          command: [bash, /etc/holdfast/scripts/member.sh, run]
          {{- include "holdfast.member" . | nindent 10 }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # A starting member has an hour to read its log, or to copy another member's data.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 720
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            exec: {command: [bash, /etc/holdfast/scripts/ready.sh]}
            periodSeconds: 5
            timeoutSeconds: 10
            failureThreshold: 2
      volumes:
        - {name: run, emptyDir: {}}
        {{- range list "settings" "scripts" "record" }}
        - {name: {{ . }}, configMap: {name: {{ $name }}-{{ . }}}}
        {{- end }}
        {{- range list "server" "peer" "root-password" }}
        - {name: {{ . }}, secret: {secretName: {{ $name }}-{{ . }}, defaultMode: 0440}}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec: {{- include "holdfast.claim" .Values.members.storage | nindent 8 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "holdfast.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ $labels }}}
