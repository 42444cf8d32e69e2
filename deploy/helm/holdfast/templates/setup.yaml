{{- /* Takes a resource and the names of its objects. `create` cannot be limited to names. */}}
{{- define "holdfast.mayWrite" -}}
- {apiGroups: [""], resources: [{{ first . }}], verbs: [create]}
- apiGroups: [""]
  resources: [{{ first . }}]
  resourceNames: {{ toJson (last .) }}
  verbs: [get, patch]
{{- end }}

{{- $name := include "holdfast.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $clients := .Values.clients | default dict | keys | sortAlpha }}
{{- $words := list }}
{{- $secrets := list }}
{{- $agents := "" }}
{{- if .Values.tls.generate }}
{{- $all := include "holdfast.peers" . }}
{{- $peers := print "*." $all }}
{{- $service := printf "%s.%s.svc" $name $namespace }}
{{- $domain := print "." .Values.clusterDomain }}
{{- $hosts := list $peers (print $peers $domain) $name (print $name "." $namespace)
                   $service (print $service $domain) "localhost"
                   (print $name "-peers") (print $name "-peers." $namespace) $all
                   (print $all $domain) }}
{{- /* There are two CAs, so that a client's certificate cannot act as a member. */}}
{{- $words = list "server" "client" "holdfast server" (toJson $hosts)
                  "peer" "member" "holdfast member" (list $peers | toJson) }}
{{- range list "root-password" "ca-client" "ca-member" "server" "peer" }}
{{- $secrets = printf "%s-%s" $name . | append $secrets }}
{{- end }}
{{- $users := concat (list "root" "agent") $clients }}
{{- if include "holdfast.siteAgentCount" . }}
{{- $pods := print "*." (include "holdfast.siteDomain" .) }}
{{- $words = list $pods (print $pods $domain) | toJson
             | list "site-agent-server" "client" "holdfast site agent" | concat $words }}
{{- $secrets = print $name "-site-agent-server" | append $secrets }}
{{- $users = append $users "site-agent" }}
{{- end }}
{{- range $users }}
{{- $words = concat $words (list (print "client-" .) "client" . "[]") }}
{{- $secrets = printf "%s-client-%s" $name . | append $secrets }}
{{- end }}
{{- if ne (toString .Values.agent.daemonSetNamespace) $namespace }}
{{- $agents = .Values.agent.daemonSetNamespace | default "" }}
{{- end }}
{{- end }}
{{- $labels := include "holdfast.labels" (list . "setup") }}
# The pod that creates the Secrets and records that the cluster exists. No rendering has either, so
# none can replace or delete them.
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "holdfast.metadata" (list . "-setup") | nindent 2 }}
  labels: {{ $labels }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata: {{- include "holdfast.podMetadata" (list . "setup" dict) | nindent 6 }}
    spec:
      {{- include "holdfast.pod" (list . "setup") | nindent 6 }}
      serviceAccountName: {{ $name }}-setup
      terminationGracePeriodSeconds: 1
      containers:
        - name: setup
          command: [bash, /etc/holdfast/scripts/setup.sh, /run/holdfast]
          args: {{ toJson $words }}
          env:
            - {name: NAME, value: {{ quote $name }}}
            - {name: NAMESPACE, value: {{ quote $namespace }}}
            - {name: AGENT_NAMESPACE, value: {{ quote $agents }}}
            - {name: STATE, value: {{ .Values.members.state | default "" | quote }}}
            - {name: CLIENTS, value: {{ join ", " $clients | quote }}}
            - {name: DAYS, value: {{ int .Values.tls.days | quote }}}
            - {name: SERIAL, value: {{ toJson .Values.tls.serial | quote }}}
          {{- include "holdfast.container" (list . "setup") | nindent 10 }}
          resources: {{ toJson .Values.backup.resources }}
          readinessProbe:
            exec: {command: [test, -e, /run/holdfast/ready]}
            periodSeconds: 2
            timeoutSeconds: 5
          volumeMounts:
            - {name: run, mountPath: /run/holdfast}
            - {name: scripts, mountPath: /etc/holdfast/scripts, readOnly: true}
      volumes:
        # The keys stay off the node's disk.
        - {name: run, emptyDir: {medium: Memory}}
        - {name: scripts, configMap: {name: {{ $name }}-scripts}}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "holdfast.metadata" (list . "-setup") | nindent 2 }}
{{- range $in := list $namespace $agents | compact }}
{{- $role := print $name (ternary "-setup" "-setup-agent" (eq $in $namespace)) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: {{ $role }}, namespace: {{ quote $in }}}
rules:
  {{- if eq $in $namespace }}
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ quote $name }}]
    verbs: [get]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ $name }}-member-count]
    verbs: [get]
  {{- list "configmaps" (list (print $name "-record")) | include "holdfast.mayWrite" | nindent 2 }}
  {{- with $secrets }}
  {{- list "secrets" . | include "holdfast.mayWrite" | nindent 2 }}
  {{- end }}
  {{- else }}
  {{- $copy := print $name "-client-agent" }}
  {{- list "secrets" (list $copy) | include "holdfast.mayWrite" | nindent 2 }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: {{ $role }}, namespace: {{ quote $in }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $role }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}-setup, namespace: {{ quote $namespace }}}]
{{- end }}
