package proxmox

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"pstorage/itest/harness/cluster"
)

// host is a Proxmox VE node that has joined the cluster.
type host struct {
	*site
	name    string
	env     []string
	process *cluster.Process // unshare, whose child is the host's first process
	fault   string           // disturbs the next call (files/tools/pstorage, files/call.pl)

	daemon   *exec.Cmd // stands for pvedaemon
	requests *json.Encoder
	replies  *json.Decoder
}

func (s *site) newHost(name string) *host {
	root := s.path(name)
	must(os.MkdirAll(filepath.Join(root, "etc/pstorage"), 0o755))
	settings := "CLUSTER=" + cluster.Name + "\nTARGETD_ARGS=--nbd unix:/run/nbd.sock --iscsi=\n"
	must(os.WriteFile(filepath.Join(root, "etc/pstorage/daemons.env"), []byte(settings), 0o644))
	must(s.cluster.Join(s.ctx, root, "client,admin"))
	return &host{site: s, name: name, env: []string{
		"PATH=/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C", "NODE=" + name, "PSTORAGE=" + s.Binary, "PSTORAGE_ROOT=" + root,
		"PVE_SHARED=" + s.path("shared"), "PVE_SOURCE=" + s.Source,
	}}
}

func (h *host) boot() {
	var err error
	h.process, err = cluster.Start(h.ctx, h.name, h.path(h.name+".log"), h.env, "unshare", "--mount", "--uts", "--pid", "--mount-proc", "--kill-child",
		"bash", h.path("files", "init"), h.path("files"), h.Plugin)
	must(err)
	h.startDaemon()
}

// powerOff kills all processes of the host. Only the files below PSTORAGE_ROOT remain.
func (h *host) powerOff() {
	if h.process != nil {
		h.process.Kill()
		h.process = nil
	}
	if h.daemon != nil {
		_ = h.daemon.Wait() // it was killed with the host
		h.daemon = nil
	}
}

func (h *host) command(line ...string) *exec.Cmd {
	namespaces := fmt.Sprintf("/proc/%d/ns/", h.process.PID())
	enter := []string{"--mount=" + namespaces + "mnt", "--uts=" + namespaces + "uts", "--pid=" + namespaces + "pid_for_children"}
	command := exec.CommandContext(h.ctx, "nsenter", append(enter, line...)...)
	command.Env = h.env
	// nsenter does not pass a kill on to its child, so a timeout has to end the whole host.
	process := h.process
	command.Cancel = func() error { process.Kill(); return nil }
	return command
}

// run returns the output and the diagnostics of a command on the host.
func (h *host) run(input []byte, line ...string) (output []byte, diagnostics string, err error) {
	var stderr strings.Builder
	command := h.command(line...)
	command.Stdin, command.Stderr = bytes.NewReader(input), &stderr
	if output, err = command.Output(); err != nil {
		err = fmt.Errorf("host %s: %s: %w: %s", h.name, strings.Join(line[max(0, len(line)-3):], " "), err, &stderr)
	}
	return output, stderr.String(), err
}

func (h *host) shell(script string) string {
	output, _, err := h.run(nil, "bash", "-c", script)
	must(err)
	return strings.TrimSpace(string(output))
}

// perl returns the beginning of a command line that runs a script in taint mode.
func (h *host) perl() []string {
	if h.Source == "" {
		return []string{"perl", "-T", "-I", h.path("files", "standins"), "-I", h.Plugin}
	}
	return []string{"perl", "-T", "-I", h.path("files", "pmxcfs"), "-I", filepath.Join(h.Source, "lib")}
}

// pvesm runs the real command, which must succeed without a warning.
func (h *host) pvesm(args ...string) string {
	output, diagnostics, err := h.tryPvesm(nil, args...)
	must(err)
	require(diagnostics == "", "pvesm %s printed: %s", args[0], diagnostics)
	return strings.TrimSpace(string(output))
}

func (h *host) tryPvesm(input []byte, args ...string) (output []byte, diagnostics string, err error) {
	perl := h.perl()
	// Proxmox VE runs pvesm without taint checks, and the import of its directory storage fails them.
	if args[0] == "import" && strings.HasPrefix(args[1], "local:") {
		perl = slices.DeleteFunc(perl, func(word string) bool { return word == "-T" })
	}
	return h.run(input, slices.Concat(perl, []string{filepath.Join(h.Source, "bin/pvesm")}, args)...)
}

// startDaemon starts the process that forks a worker for each call (files/call.pl).
func (h *host) startDaemon() {
	h.daemon = h.command(append(h.perl(), h.path("files", "call.pl"))...)
	h.daemon.Stderr = os.Stderr
	requests, err := h.daemon.StdinPipe()
	must(err)
	replies, err := h.daemon.StdoutPipe()
	must(err)
	h.requests, h.replies = json.NewEncoder(requests), json.NewDecoder(replies)
	must(h.daemon.Start())
}

// try calls a function of PVE::Storage in a new process.
func (h *host) try(function string, args ...any) (results []json.RawMessage, diagnostics string, err error) {
	h.send(function, args)
	return h.receive(function, args)
}

func (h *host) send(function string, args []any) {
	must(h.requests.Encode(map[string]any{"function": function, "arguments": append([]any{}, args...), "fault": h.fault, "steps": h.path("steps")}))
}

func (h *host) receive(function string, args []any) (results []json.RawMessage, diagnostics string, err error) {
	var reply struct {
		Status              int
		Output, Diagnostics string
	}
	must(h.replies.Decode(&reply))
	if reply.Status != 0 {
		return nil, reply.Diagnostics, fmt.Errorf("host %s: %s %v: wait status %#x: %s", h.name, function, args, reply.Status, reply.Diagnostics)
	}
	must(json.Unmarshal([]byte(reply.Output), &results))
	return results, reply.Diagnostics, nil
}

// call calls a function that must succeed without a warning. It returns the results as text.
func (h *host) call(function string, args ...any) []string {
	results, diagnostics, err := h.try(function, args...)
	must(err)
	require(diagnostics == "", "%s printed: %s", function, diagnostics)
	return texts(results)
}

func texts(results []json.RawMessage) (all []string) {
	for _, result := range results {
		all = append(all, strings.Trim(string(result), `"`))
	}
	return all
}

// refuses calls a function that must fail with a one-line reason.
func (h *host) refuses(reason, function string, args ...any) {
	_, diagnostics, err := h.try(function, args...)
	require(err != nil, "%s %v succeeded", function, args)
	requireReason(diagnostics, reason)
}

func requireReason(diagnostics, reason string) {
	// PVE::Storage::deactivate_volumes turns the reason into a warning, and adds a line of its own.
	if before, _, found := strings.Cut(diagnostics, "volume deactivation failed"); found {
		diagnostics = before
	}
	isPlain := strings.Count(diagnostics, "\n") == 1 && !strings.Contains(diagnostics, ".pm line ")
	require(isPlain && strings.Contains(diagnostics, reason), "got %q, want one line with %q", diagnostics, reason)
}

// hold keeps a device open as QEMU does, until release is called.
func (h *host) hold(device string) (release func()) {
	command := h.command("sh", "-c", `exec 3<>"$0" && echo open && exec cat`, device)
	input, err := command.StdinPipe()
	must(err)
	output, err := command.StdoutPipe()
	must(err)
	must(command.Start())
	release = func() {
		input.Close()
		_ = command.Wait() // the process may have ended with its host
	}
	_, err = bufio.NewReader(output).ReadString('\n')
	require(err == nil, "cannot open %s on host %s", device, h.name)
	return release
}

// signalFrontEnd sends a signal to the host's targetd.
func (h *host) signalFrontEnd(signal string) { h.shell("kill -" + signal + " $(</run/targetd.pid)") }
