{{- $account := include "portolan.account" . }}
{{- $values := .Values.serviceAccount | default dict }}
{{- if and $account (dig "create" true $values) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ quote $account }}
  labels: {{- include "portolan.labels" (list . "node") | nindent 4 }}
  annotations: {{ $values.annotations | default dict | toJson }}
{{- include "portolan.defaultPullSecrets" . }}
{{- else if and $account (not $values.name) }}
{{- fail "set serviceAccount.name, or let the chart create the account" }}
{{- end }}
{{- if include "portolan.keeps" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "portolan.clusterName" . }}
  labels: {{- include "portolan.labels" (list . "node") | nindent 4 }}
rules:
  - {verbs: [list], apiGroups: [""], resources: [pods, nodes, replicationcontrollers]}
  - {verbs: [list], apiGroups: [apps], resources: [deployments, statefulsets, daemonsets, replicasets]}
  - {verbs: [list], apiGroups: [batch], resources: [jobs, cronjobs]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "portolan.clusterName" . }}
  labels: {{- include "portolan.labels" (list . "node") | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ include "portolan.clusterName" . }}}
subjects: [{kind: ServiceAccount, name: {{ quote $account }}, namespace: {{ quote .Release.Namespace }}}]
{{- end }}
