{{/* The driver's name is fixed, so a Kubernetes cluster can have only one release. */}}
{{- define "pstorage.driver" -}}
csi.pstorage.io
{{- end }}

{{- define "pstorage.labels" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The labels of a component's pods. The argument is the component. */}}
{{- define "pstorage.selector" -}}
app.kubernetes.io/name: pstorage-csi
app.kubernetes.io/component: {{ . }}
{{- end }}

{{- define "pstorage.image" -}}
{{- $repository := required "Set image.repository to the repository of the pstorage image." .Values.image.repository -}}
{{- $tag := required "Set image.tag to the version of the pstorage image." .Values.image.tag -}}
image: {{ printf "%s:%s" $repository $tag | quote }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
{{- end }}

{{/* The flags of every pstorage process. */}}
{{- define "pstorage.flags" -}}
- {{ required "Set cluster.name to the name of the pstorage cluster." .Values.cluster.name | printf "--cluster=%s" | quote }}
{{- with .Values.cluster.metadataServers }}
- {{ printf "--mds=%s" (join "," .) | quote }}
{{- end }}
- --token-file=/token/token
- --log-level={{ .Values.logLevel }}
{{- end }}

{{- define "pstorage.mounts" -}}
- {name: token, mountPath: /token, readOnly: true}
- {name: config, mountPath: /etc/pstorage}
- {name: state, mountPath: /var/lib/pstorage}
- {name: run, mountPath: /run/pstorage}
{{- end }}

{{/*
A restart needs minutes of failures, so that a node that is only overloaded causes none. The argument
is the command. It does not depend on the cluster.
*/}}
{{- define "pstorage.livenessProbe" -}}
exec: {command: {{ toJson . }}}
periodSeconds: 60
timeoutSeconds: 30
failureThreshold: 3
{{- end }}

{{- define "pstorage.unprivileged" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}

{{/* The pod settings of both DaemonSets. Their pods use neither the Kubernetes API nor its DNS. */}}
{{- define "pstorage.nodePod" -}}
hostNetwork: true
dnsPolicy: Default
priorityClassName: system-node-critical
automountServiceAccountToken: false
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") .Values.node.nodeSelector | toJson }}
tolerations: {{ toJson .Values.node.tolerations }}
{{- end }}

{{/* The directories are separate from those of any pstorage servers on the host. */}}
{{- define "pstorage.nodeVolumes" -}}
- name: token
  secret:
    secretName: {{ .Values.cluster.tokenSecret | quote }}
    defaultMode: 0400
    items: [{key: node, path: token}]
- name: config
  hostPath: {path: "{{ .Values.node.stateDirectory }}/etc", type: DirectoryOrCreate}
- name: state
  hostPath: {path: "{{ .Values.node.stateDirectory }}/lib", type: DirectoryOrCreate}
- name: run
  hostPath: {path: /run/pstorage-csi, type: DirectoryOrCreate}
- name: dev
  hostPath: {path: /dev, type: Directory}
{{- end }}
