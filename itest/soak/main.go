package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

// insideVariable is set for the process that runs in the namespaces.
const insideVariable = "PSTORAGE_SOAK_INSIDE"

type options struct {
	binary, dir   string
	guests, steps string
	socket        string
	encoding      string
	hosts         int
	duration      time.Duration
	seed          uint64
	permanent     bool
}

func main() {
	var o options
	flag.StringVar(&o.binary, "binary", "bin/pstorage", "program to test")
	flag.StringVar(&o.guests, "guests", "postgres,sqlite,qcow2", "comma-separated workloads")
	flag.StringVar(&o.steps, "steps", "", "comma-separated STEP[:COUNT] to run in place of random ones")
	flag.StringVar(&o.socket, "socket", "", "run only the guests, on the volumes that another cluster serves at this NBD socket")
	flag.IntVar(&o.hosts, "hosts", 4, "number of hosts, at least 4")
	flag.StringVar(&o.encoding, "encoding", "", "convert the volumes to this `SCHEME`, with and without compression, and back")
	flag.DurationVar(&o.duration, "duration", time.Hour, "time after which no round starts, once every step has run")
	flag.Uint64Var(&o.seed, "seed", rand.Uint64(), "seed of the steps and their victims")
	flag.BoolVar(&o.permanent, "permanent", false, "inject faults that stay until the rest of the cluster has proved that it serves")
	flag.Parse()
	log.SetFlags(log.Ltime)
	if o.hosts <= mdsCount {
		log.Fatalf("-hosts must be at least %d", mdsCount+1)
	}
	if os.Getenv(insideVariable) == "" {
		log.Fatal(enterNamespaces())
	}
	if err := run(context.Background(), o); err != nil {
		log.Fatalf("FAIL with -seed %d: %v", o.seed, err)
	}
	log.Print("PASS")
}

// enterNamespaces starts the program again in its namespaces. It returns only if that fails.
func enterNamespaces() error {
	if os.Geteuid() != 0 {
		return errors.New("the soak test needs root for mounts and network namespaces")
	}
	unshare, lookErr := exec.LookPath("unshare")
	self, err := os.Executable()
	if err := errors.Join(lookErr, err); err != nil {
		return err
	}
	// The shell is the namespace's first process, which reaps orphans.
	line := []string{unshare, "--mount", "--pid", "--kill-child", "--mount-proc", "sh", "-c", `mount --make-rshared / && "$0" "$@"; exit`, self}
	return syscall.Exec(unshare, append(line, os.Args[1:]...), append(os.Environ(), insideVariable+"=1"))
}

func run(ctx context.Context, o options) (err error) {
	if o.binary, err = filepath.Abs(o.binary); err != nil {
		return err
	}
	if o.dir, err = os.MkdirTemp("", "soak"); err != nil {
		return err
	}
	log.Printf("seed %d, logs in %s", o.seed, o.dir)
	s := &soak{options: o, rnd: rand.New(rand.NewPCG(o.seed, 0)), done: map[string]int{}}
	if o.socket != "" {
		if err := s.runExternal(ctx); err != nil {
			return fmt.Errorf("%w\nThe logs are in %s", err, o.dir)
		}
		return os.RemoveAll(o.dir)
	}
	if err := s.run(ctx); err != nil {
		return fmt.Errorf("%w\n%s\nThe logs are in %s", err, s.site.describe(ctx), o.dir)
	}
	return errors.Join(syscall.Unmount(s.site.scratch, syscall.MNT_DETACH), os.RemoveAll(o.dir))
}
