apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperCluster
metadata:
  name: {{ .Values.name | default .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels:
    app.kubernetes.io/managed-by: {{ .Release.Service }}
    {{- with .Values.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with .Values.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec: {{- toYaml .Values.spec | nindent 2 }}
{{- if .Values.backup.enabled }}
---
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperBackupSchedule
metadata:
  name: {{ .Values.name | default .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels:
    app.kubernetes.io/managed-by: {{ .Release.Service }}
spec:
  cluster: {{ .Values.name | default .Release.Name }}
  {{- toYaml .Values.backup.spec | nindent 2 }}
{{- end }}
