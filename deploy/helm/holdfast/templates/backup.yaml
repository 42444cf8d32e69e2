{{- $labels := include "holdfast.labels" (list . "backup") }}
# The backup job keeps running, so that operators can reach its files and holdfastctl in an outage.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-backup
  labels: {{ $labels }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      {{- include "holdfast.pod" . | nindent 6 }}
      securityContext: {fsGroup: 2379, fsGroupChangePolicy: OnRootMismatch}
      # As process 1, holdfastctl would not get SIGTERM.
      shareProcessNamespace: true
      containers:
        - name: backup
          command: [holdfastctl, backup, /var/lib/holdfast/backups]
          args:
            - --every={{ .Values.backup.every }}
            - --keep-days={{ int .Values.backup.keepDays }}
          {{- include "holdfast.admin" . | nindent 10 }}
          resources: {{ toJson .Values.backup.resources }}
          volumeMounts:
            - {name: backups, mountPath: /var/lib/holdfast}
            - {name: root, mountPath: /etc/holdfast/root, readOnly: true}
            - {name: drills, mountPath: /var/tmp}
      volumes:
        - {name: backups, persistentVolumeClaim: {claimName: {{ .Release.Name }}-backup}}
        - {name: root, secret: {secretName: {{ .Release.Name }}-client-root, defaultMode: 0440}}
        - {name: drills, emptyDir: {}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .Release.Name }}-backup
  annotations: {helm.sh/resource-policy: keep}
spec: {{- include "holdfast.claim" .Values.backup.storage | nindent 2 }}
