{{- $name := include "holdfast.name" . }}
{{- $labels := include "holdfast.labels" (list . "backup") }}
# The backup job keeps running, so that operators can reach its files and holdfastctl in an outage.
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "holdfast.metadata" (list . "-backup") | nindent 2 }}
  labels: {{ $labels }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata: {{- include "holdfast.podMetadata" (list . "backup" dict) | nindent 6 }}
    spec:
      {{- include "holdfast.pod" (list . "backup") | nindent 6 }}
      # As process 1, holdfastctl would not get SIGTERM.
      shareProcessNamespace: true
      containers:
        - name: backup
          command: [holdfastctl, backup, /var/lib/holdfast/backups]
          args:
            - --every={{ .Values.backup.every }}
            - --keep-days={{ int .Values.backup.keepDays }}
          {{- include "holdfast.container" (list . "backup") | nindent 10 }}
          {{- include "holdfast.asRoot" . | nindent 10 }}
          resources: {{ toJson .Values.backup.resources }}
          volumeMounts:
            - {name: backups, mountPath: /var/lib/holdfast}
            - {name: root, mountPath: /etc/holdfast/root, readOnly: true}
            - {name: drills, mountPath: /var/tmp}
      volumes:
        - {name: backups, persistentVolumeClaim: {claimName: {{ $name }}-backup}}
        - {name: root, secret: {secretName: {{ $name }}-client-root, defaultMode: 0440}}
        - {name: drills, emptyDir: {}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "holdfast.metadata" (list . "-backup") | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
spec: {{- include "holdfast.claim" .Values.backup.storage | nindent 2 }}
