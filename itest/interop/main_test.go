package interop

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/workload"
)

const (
	volumeSize = 256 << 20
	// programVariable gives the program's path to the process in the namespace.
	programVariable = "PSTORAGE_INTEROP_PROGRAM"
)

var program = os.Getenv(programVariable)

func TestMain(m *testing.M) {
	if program != "" {
		os.Exit(m.Run())
	}
	os.Exit(cluster.WithProgram(&program, runIsolated))
}

// runIsolated runs these tests again, in a namespace that has only a loopback interface.
func runIsolated() int {
	again := exec.Command("unshare", append([]string{"--net", "--map-root-user", "sh", "-c", `ip link set lo up && exec "$@"`, "sh"}, os.Args...)...)
	again.Env, again.Stdout, again.Stderr = append(os.Environ(), programVariable+"="+program), os.Stdout, os.Stderr
	if err := errors.Join(workload.Need("qemu-io", "qemu-img"), again.Run()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newCluster starts a cluster of processes with volumes of three replicas.
func newCluster(t testing.TB, volumes ...string) *cluster.Cluster {
	t.Helper()
	c, err := cluster.New(t.Context(), program, t.TempDir(), cluster.Options{})
	must(t, err)
	t.Cleanup(func() { must(t, c.Stop()) })
	for _, name := range volumes {
		_, err := c.Run(t.Context(), "create", name, "-s", strconv.Itoa(volumeSize))
		must(t, err)
	}
	return c
}

func run(t testing.TB, line ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), line[0], line[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%q: %v\n%s", line, err, out)
	}
	return string(out)
}

// qemuIO runs commands on a disk. A read with -P fails if the data differ.
func qemuIO(t testing.TB, uri string, commands ...string) {
	t.Helper()
	line := []string{"qemu-io", "-f", "raw", uri}
	for _, command := range commands {
		line = append(line, "-c", command)
	}
	run(t, line...)
}
