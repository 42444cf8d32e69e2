{{- define "holdfast.member" -}}
image: {{ include "holdfast.image" . }}
{{ include "holdfast.restricted" 2379 }}
resources: {{ toJson .Values.members.resources }}
env:
  - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
  # The image of 0.14.0 sets these, and they would override the settings file.
  - {name: HOLDFAST_LISTEN_CLIENT_URLS, value: ""}
  - {name: HOLDFAST_ADVERTISE_CLIENT_URLS, value: ""}
volumeMounts:
  - {name: data, mountPath: /var/lib/holdfast}
  - {name: run, mountPath: /run/holdfast}
  {{- range list "settings" "scripts" "record" "server" "peer" "root-password" }}
  - {name: {{ . }}, mountPath: /etc/holdfast/{{ . }}, readOnly: true}
  {{- end }}
{{- end }}

{{- $name := .Release.Name }}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,39}$" $name) }}
{{- fail "the release's name must begin with a letter, and have no dot and at most 40 characters" }}
{{- end }}
{{- $labels := include "holdfast.labels" (list . "member") }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  labels: {{ $labels }}
spec:
  replicas: {{ .Values.members.count }}
  serviceName: {{ $name }}-peers
  podManagementPolicy: Parallel
  # A rolling update ignores the disruption budget, and can delete a member while another is down.
  updateStrategy: {type: OnDelete}
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      {{- include "holdfast.pod" . | nindent 6 }}
      securityContext: {fsGroup: 2379, fsGroupChangePolicy: OnRootMismatch}
      nodeSelector: {{ toJson .Values.members.nodeSelector }}
      tolerations: {{ toJson .Values.members.tolerations }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {{ $labels }}}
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
            exec:
              command:
                - bash
                - /etc/holdfast/scripts/ready.sh
                {{- range until (int .Values.members.count) }}
                - {{ $name }}-{{ . }}.{{ include "holdfast.peers" $ }}
                {{- end }}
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
  name: {{ quote $name }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ $labels }}}
