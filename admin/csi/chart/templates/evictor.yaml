{{- if .Values.evictor.enabled }}
# The evictor has its own account, so that the sidecars cannot delete pods. It has no join token.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: pstorage-evictor
  namespace: {{ .Release.Namespace }}
  labels: {{- include "pstorage.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: pstorage-evictor
  labels: {{- include "pstorage.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [list]}
  - {apiGroups: [""], resources: [nodes/status], verbs: [patch]}
  - {apiGroups: [""], resources: [pods], verbs: [list, delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims, persistentvolumes], verbs: [get]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: pstorage-evictor
  labels: {{- include "pstorage.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: pstorage-evictor}
subjects:
  - {kind: ServiceAccount, name: pstorage-evictor, namespace: {{ .Release.Namespace }}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: pstorage-evictor
  namespace: {{ .Release.Namespace }}
  labels: {{- include "pstorage.labels" . | nindent 4 }}
spec:
  # Both replicas are active. One of them may be on the node that fails.
  replicas: 2
  strategy:
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  selector:
    matchLabels: {{- include "pstorage.selector" "evictor" | nindent 6 }}
  template:
    metadata:
      labels: {{- include "pstorage.selector" "evictor" | nindent 8 }}
    spec:
      serviceAccountName: pstorage-evictor
      priorityClassName: system-cluster-critical
      dnsPolicy: Default
      enableServiceLinks: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") .Values.controller.nodeSelector | toJson }}
      tolerations: {{ toJson .Values.controller.tolerations }}
      # The replicas never share a node, even while only one node is available.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "pstorage.selector" "evictor" | nindent 18 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: evictor
          {{- include "pstorage.image" . | nindent 10 }}
          args:
            - csi-evictor
            - --delay={{ .Values.evictor.delaySeconds }}s
            - --log-level={{ .Values.logLevel }}
          securityContext: {{- include "pstorage.unprivileged" . | nindent 12 }}
          resources: {{ toJson .Values.evictor.resources }}
{{- end }}
