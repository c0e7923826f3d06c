{{- $kubelet := .Values.node.kubeletDirectory | clean }}
{{- $plugin := printf "%s/plugins/%s" $kubelet (include "pstorage.driver" .) }}
# These pods format and mount volumes. They carry no I/O, so they can restart at any time.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: pstorage-node
  namespace: {{ .Release.Namespace }}
  labels: {{- include "pstorage.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "pstorage.selector" "node" | nindent 6 }}
  template:
    metadata:
      labels: {{- include "pstorage.selector" "node" | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: driver
    spec:
      {{- include "pstorage.nodePod" . | nindent 6 }}
      containers:
        - name: driver
          {{- include "pstorage.image" . | nindent 10 }}
          args:
            - csi
            - --services=node
            - --endpoint=unix:///csi/csi.sock
            - --node-id=$(NODE_NAME)
            - --data-path=external
            {{- include "pstorage.flags" . | nindent 12 }}
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          securityContext:
            privileged: true
          livenessProbe: {{- include "pstorage.livenessProbe" (list "pstorage" "csi" "--probe" "--endpoint=unix:///csi/csi.sock") | nindent 12 }}
          resources: {{ toJson .Values.node.resources }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: dev, mountPath: /dev}
            - {name: kubelet, mountPath: {{ quote $kubelet }}, mountPropagation: Bidirectional}
            {{- include "pstorage.mounts" . | nindent 12 }}
        - name: registrar
          image: {{ .Values.sidecars.registrar | quote }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          args:
            - --csi-address=/csi/csi.sock
            - --kubelet-registration-path={{ $plugin }}/csi.sock
          securityContext:
            {{- include "pstorage.unprivileged" . | nindent 12 }}
            runAsUser: 0
            # SELinux lets only this type connect to the socket of a privileged container.
            seLinuxOptions: {type: spc_t}
          resources: {{ toJson .Values.sidecars.resources }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: registration, mountPath: /registration}
      volumes:
        {{- include "pstorage.nodeVolumes" . | nindent 8 }}
        - name: kubelet
          hostPath: {path: {{ quote $kubelet }}, type: Directory}
        - name: socket
          hostPath: {path: {{ quote $plugin }}, type: DirectoryOrCreate}
        - name: registration
          hostPath: {path: "{{ $kubelet }}/plugins_registry", type: Directory}
