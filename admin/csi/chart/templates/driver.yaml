apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: {{ include "pstorage.driver" . }}
  labels: {{- include "pstorage.labels" . | nindent 4 }}
spec:
  # Deleting an attachment fences the node.
  attachRequired: true
  podInfoOnMount: false
  fsGroupPolicy: File
  volumeLifecycleModes: [Persistent]
