// Command acceptance runs the trials that take too long for continuous integration: everything that
// can happen to a user's data, in full size. It prints one line for each trial.
//
//	go run ./itest/acceptance [-only REGEX] [-binary bin/pstorage] [-crashes 20] [-fio 4G] [-faults 2m]
//
// Limits on stalls are checked here, not in tests, as they depend on the machine.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"pstorage/itest/acceptance/alarms"
	"pstorage/itest/acceptance/backup"
	"pstorage/itest/acceptance/boot"
	"pstorage/itest/acceptance/clients"
	"pstorage/itest/acceptance/console"
	"pstorage/itest/acceptance/csi"
	"pstorage/itest/acceptance/data"
	"pstorage/itest/acceptance/disks"
	"pstorage/itest/acceptance/hypervisor"
	"pstorage/itest/acceptance/kubernetes"
	"pstorage/itest/acceptance/migration"
	"pstorage/itest/acceptance/mirror"
	"pstorage/itest/acceptance/mount"
	"pstorage/itest/acceptance/packages"
	"pstorage/itest/acceptance/ploop"
	"pstorage/itest/acceptance/proxmox"
	"pstorage/itest/acceptance/stress"
	"pstorage/itest/acceptance/trial"
	"pstorage/itest/acceptance/volumes"
	"pstorage/itest/harness/workload"
)

// subjects lists the packages of trials, in the order in which they run.
var subjects = []func(*trial.Env) []trial.Trial{
	data.Trials,
	clients.Trials,
	alarms.Trials,
	console.Trials,
	volumes.Trials,
	backup.Trials,
	mirror.Trials,
	stress.Trials,
	disks.Trials,
	ploop.Trials,
	mount.Trials,
	hypervisor.Trials,
	boot.Trials,
	migration.Trials,
	proxmox.Trials,
	csi.Trials,
	kubernetes.Trials,
	packages.Trials,
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == workload.LockstepProgram {
		if err := workload.ServeLockstep(os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, "judge:", err)
			os.Exit(1)
		}
		return
	}
	os.Exit(run())
}

func run() int {
	env := &trial.Env{}
	only := flag.String("only", "", "trials whose name this `REGEX` matches")
	if err := env.ParseFlags(); err != nil {
		fmt.Fprintln(os.Stderr, "judge:", err)
		return 2
	}
	match, err := regexp.Compile(*only)
	if err != nil {
		fmt.Fprintln(os.Stderr, "judge:", err)
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	version, err := exec.CommandContext(ctx, env.Binary, "version").Output()
	if err != nil {
		fmt.Fprintf(os.Stderr, "judge: cannot run %s; use \"make judge\", which builds it: %v\n", env.Binary, err)
		return 2
	}
	fmt.Printf("%sseed %d\n", version, env.Seed)
	code, matched := 0, false
	var trials []trial.Trial
	for _, subject := range subjects {
		trials = append(trials, subject(env)...)
	}
	for _, t := range trials {
		isSelected := match.MatchString(t.Name)
		for _, t := range onReleases(t, strings.Split(env.Debian, ",")) {
			if !isSelected && !match.MatchString(t.Name) {
				continue
			}
			if matched = true; ctx.Err() == nil && !try(ctx, env, t) {
				code = 1
			}
		}
	}
	if !matched {
		fmt.Fprintf(os.Stderr, "judge: no trial matches %q\n", *only)
		return 2
	}
	return code
}

// justSlow reports whether an error consists only of TooSlow errors.
func justSlow(err error) bool {
	if all, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(all.Unwrap(), func(e error) bool { return !justSlow(e) })
	}
	_, slow := err.(trial.TooSlow)
	return slow
}

// try runs one trial in its own directory, which it keeps if the trial has found a fault.
func try(ctx context.Context, env *trial.Env, t trial.Trial) bool {
	dir, err := os.MkdirTemp("", "pstorage-judge-"+t.Name+"-")
	if err != nil {
		fmt.Println("FAIL", t.Name, err)
		return false
	}
	began := time.Now()
	env.Dir = dir
	said, err := t.Run(ctx)
	took := time.Since(began).Round(time.Second)
	if err != nil && !justSlow(err) {
		fmt.Printf("FAIL  %-12s %v: %v\n      logs are in %s\n", t.Name, took, err, dir)
		return false
	}
	_ = os.RemoveAll(dir)
	if err != nil {
		fmt.Printf("FAIL  %-12s %v: %v\n", t.Name, took, err)
		return false
	}
	fmt.Printf("ok    %-12s %v: %s\n", t.Name, took, said)
	return true
}

// onReleases returns the trial. If it uses a guest, it returns one for each release of Debian.
func onReleases(t trial.Trial, releases []string) (all []trial.Trial) {
	if !strings.HasPrefix(t.Name, "guest-") && t.Name != "nvme" {
		return []trial.Trial{t}
	}
	for _, release := range releases {
		all = append(all, trial.Trial{Name: t.Name + "-" + release, Run: func(ctx context.Context) (string, error) {
			if err := os.Setenv(trial.GuestDebian, release); err != nil {
				return "", err
			}
			defer os.Unsetenv(trial.GuestDebian)
			return t.Run(ctx)
		}})
	}
	return all
}
