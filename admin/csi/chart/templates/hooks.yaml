{{- define "pstorage.hookMetadata" -}}
namespace: {{ .Release.Namespace }}
labels: {{- include "pstorage.labels" . | nindent 2 }}
annotations:
  helm.sh/hook: pre-upgrade,post-upgrade,pre-rollback,post-rollback
  helm.sh/hook-weight: "-1"
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{- /*
These hooks keep Helm 4 from waiting for new data path pods (admin/csi/upgradehook.go). Helm 3 does
not wait for them, and 4.2.1 hangs on hooks. The lookup is empty for "helm template", whose users
might apply both jobs at once.
*/}}
{{- $unsuitable := regexMatch `^v?(3\.|4\.2\.1\b)` .Capabilities.HelmVersion.Version }}
{{- if and (not $unsuitable) (lookup "apps/v1" "DaemonSet" .Release.Namespace "") }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: pstorage-hook
  {{- include "pstorage.hookMetadata" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: pstorage-hook
  {{- include "pstorage.hookMetadata" . | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [daemonsets], resourceNames: [pstorage-datapath], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: pstorage-hook
  {{- include "pstorage.hookMetadata" . | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: pstorage-hook}
subjects:
  - {kind: ServiceAccount, name: pstorage-hook, namespace: {{ .Release.Namespace }}}
{{- range $phase := list "pre" "post" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: pstorage-{{ $phase }}-upgrade
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "pstorage.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $phase }}-upgrade,{{ $phase }}-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  template:
    metadata:
      labels: {{- include "pstorage.selector" "hook" | nindent 8 }}
    spec:
      restartPolicy: Never
      serviceAccountName: pstorage-hook
      priorityClassName: system-cluster-critical
      hostNetwork: {{ $.Values.controller.hostNetwork }}
      dnsPolicy: Default
      enableServiceLinks: false
      imagePullSecrets: {{ toJson $.Values.imagePullSecrets }}
      nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") $.Values.controller.nodeSelector | toJson }}
      tolerations: {{ toJson $.Values.controller.tolerations }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: hook
          {{- include "pstorage.image" $ | nindent 10 }}
          # The image of 0.4 lacks the command, and exits with 2. That must not prevent an upgrade.
          command: [sh, -c, 'pstorage csi-hook "$@" || [ $? = 2 ]', sh]
          args: {{ list $phase $.Release.Namespace (include "pstorage.dataPathPod" $ | sha256sum) | toJson }}
          securityContext: {{- include "pstorage.unprivileged" $ | nindent 12 }}
          resources: {{ toJson $.Values.controller.resources }}
{{- end }}
{{- end }}
