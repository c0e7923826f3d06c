package kubernetes

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
)

// apply creates or changes objects in the default namespace.
func (s *site) apply(ctx context.Context, objects ...string) error {
	_, err := s.client(ctx, "kubectl", strings.Join(objects, "\n---\n"), "apply", "-f", "-")
	return err
}

// do runs kubectl with the words of a command line.
func (s *site) do(ctx context.Context, lines ...string) error {
	for _, line := range lines {
		if _, err := s.kubectl(ctx, strings.Fields(line)...); err != nil {
			return err
		}
	}
	return nil
}

// claim describes a PersistentVolumeClaim. Every claim has the label claim=NAME.
type claim struct {
	name, class, size string
	access            string // empty: ReadWriteOnce
	block             bool
	more              string // a further line of the spec

	// These describe the claim's pods.
	readOnly, privileged bool
	mount                string // a further field of the volume mount
}

func (c claim) String() string {
	access, mode := cmp.Or(c.access, "ReadWriteOnce"), "Filesystem"
	if c.block {
		mode = "Block"
	}
	return fmt.Sprintf(`apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: %[1]s, labels: {claim: %[1]s}}
spec:
  storageClassName: %s
  accessModes: [%s]
  volumeMode: %s
  resources: {requests: {storage: %s}}
  %s`, c.name, c.class, access, mode, c.size, c.more)
}

// podSpec returns the spec of an idle pod that has a claim at /data. It has the node's /usr at
// /node/usr, for programs that the image lacks.
func podSpec(c claim, node string) string {
	use := "volumeMounts: [{name: data, mountPath: /data, " + c.mount + "}, {name: usr, mountPath: /node/usr, readOnly: true}]"
	if c.block {
		use = "volumeDevices: [{name: data, devicePath: /data}]"
	}
	selector := ""
	if node != "" {
		selector = "kubernetes.io/hostname: " + node
	}
	return fmt.Sprintf(`{hostNetwork: true, terminationGracePeriodSeconds: 1, automountServiceAccountToken: false, nodeSelector: {%s}, `+
		`containers: [{name: main, image: "%s:pause", imagePullPolicy: Never, command: [sleep, infinity], securityContext: {privileged: %t}, %s}], `+
		`volumes: [{name: data, persistentVolumeClaim: {claimName: %s, readOnly: %t}}, {name: usr, hostPath: {path: /usr}}]}`,
		selector, repository, c.privileged, use, c.name, c.readOnly)
}

func pod(name string, c claim, node string) string {
	return fmt.Sprintf("{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: %s}", name, podSpec(c, node))
}

// startPod creates a claim unless it exists, and waits until a pod runs with it.
func (s *site) startPod(ctx context.Context, name string, c claim, node string) error {
	if err := s.apply(ctx, c.String(), pod(name, c, node)); err != nil {
		return err
	}
	return s.awaitField(ctx, "pod/"+name, "{.status.phase}", "Running")
}

// shell runs a script in a pod. The script fails with its first failed command.
func (s *site) shell(ctx context.Context, pod, script string) (string, error) {
	return s.kubectl(ctx, "exec", pod, "--", "bash", "-eo", "pipefail", "-c", script)
}

// field returns a JSONPath expression of the objects that the arguments of "kubectl get" select.
func (s *site) field(ctx context.Context, objects, path string) (string, error) {
	return s.kubectl(ctx, append([]string{"get", "-o", "jsonpath=" + path}, strings.Fields(objects)...)...)
}

func (s *site) awaitField(ctx context.Context, objects, path, want string) error {
	return await(ctx, func() error {
		got, err := s.field(ctx, objects, path)
		if err == nil && got != want {
			err = fmt.Errorf("%s of %s is %q, want %q", path, objects, got, want)
		}
		return err
	})
}

// onlyWarning waits until a failure has been reported twice for an object, and returns the message.
// It must be the only message with that reason, and contain the given words.
func (s *site) onlyWarning(ctx context.Context, object, reason, words string) (string, error) {
	events := "events --field-selector=type=Warning,involvedObject.name=" + object + ",reason=" + reason
	var messages []string
	err := await(ctx, func() error {
		out, err := s.field(ctx, events, `{range .items[*]}{.count} {.message}{"\n"}{end}`)
		messages = strings.Split(out, "\n")
		if err == nil && len(messages) == 1 && (out == "" || strings.HasPrefix(out, "1 ")) {
			err = fmt.Errorf("%s has no repeated event %s: %q", object, reason, out)
		}
		return err
	})
	if err != nil {
		return "", err
	}
	if len(messages) != 1 || !slices.ContainsFunc(messages, func(m string) bool { return strings.Contains(m, words) }) {
		return "", fmt.Errorf("want one event about %q, got:\n%s", words, strings.Join(messages, "\n"))
	}
	_, message, _ := strings.Cut(messages[0], " ")
	return message, nil
}
