# These pods carry the I/O of all volumes on their node. An upgrade leaves them running, and each
# gets the new version when it is deleted.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: pstorage-datapath
  namespace: {{ .Release.Namespace }}
  labels: {{- include "pstorage.labels" . | nindent 4 }}
spec:
  updateStrategy:
    type: OnDelete
  selector:
    matchLabels: {{- include "pstorage.selector" "datapath" | nindent 6 }}
  template:
    metadata:
      labels: {{- include "pstorage.selector" "datapath" | nindent 8 }}
      annotations:
        # The upgrade hook compares this to learn whether the template is about to change.
        csi.pstorage.io/checksum: {{ include "pstorage.dataPathPod" . | sha256sum | quote }}
    spec: {{- include "pstorage.dataPathPod" . }}

{{- define "pstorage.dataPathPod" }}
      {{- /* The value is missing after an upgrade with --reuse-values. */}}
      {{- $hide := ne (toString .Values.dataPath.hideDevices) "false" }}
      {{- include "pstorage.nodePod" . | nindent 6 }}
      containers:
        - name: datapath
          {{- include "pstorage.image" . | nindent 10 }}
          args:
            - csi-datapath
            - --device={{ .Values.dataPath.device }}
            - --hide-devices={{ $hide }}
            - --host-root=/host
            {{- with .Values.dataPath.forwardPort }}
            - --forward-port={{ . }}
            {{- end }}
            {{- include "pstorage.flags" . | nindent 12 }}
          securityContext:
            privileged: true
            # The kernel needs this process to free memory, so it must not wait for memory itself.
            # It marks itself with PR_SET_IO_FLUSHER, and locks its pages.
            capabilities: {add: [SYS_RESOURCE, IPC_LOCK]}
          livenessProbe: {{- include "pstorage.livenessProbe" (list "pstorage" "csi-datapath" "--probe" (print "--cluster=" .Values.cluster.name)) | nindent 12 }}
          resources: {{ toJson .Values.dataPath.resources }}
          volumeMounts:
            - {name: dev, mountPath: /dev}
            {{- if .Values.dataPath.modulesDirectory }}
            - {name: modules, mountPath: /lib/modules, readOnly: true}
            {{- end }}
            {{- if $hide }}
            - {name: etc, mountPath: /host/etc}
            - {name: udev, mountPath: /host/run/udev}
            {{- end }}
            {{- include "pstorage.mounts" . | nindent 12 }}
      volumes:
        {{- include "pstorage.nodeVolumes" . | nindent 8 }}
        {{- if $hide }}
        # A node need not have /etc/lvm, nor allow creating it.
        - name: etc
          hostPath: {path: /etc, type: Directory}
        - name: udev
          hostPath: {path: /run/udev, type: DirectoryOrCreate}
        {{- end }}
        {{- with .Values.dataPath.modulesDirectory }}
        - name: modules
          hostPath: {path: {{ quote . }}}
        {{- end }}
{{- end }}
