package kubernetes

import (
	"context"
	"errors"
	"path/filepath"

	"pstorage/itest/acceptance/trial"
)

type runner struct{ *trial.Env }

// Trials returns the acceptance tests of this package.
func Trials(env *trial.Env) []trial.Trial {
	j := &runner{env}
	return []trial.Trial{
		{Name: "kubernetes", Run: j.kubernetes},
		{Name: "kubernetes-guest", Run: j.kubernetesGuest},
	}
}

// kubernetes runs the Helm chart on two nodes in namespaces.
func (j *runner) kubernetes(ctx context.Context) (string, error) {
	return "the chart's pods served claims on two nodes, with the data compared", j.withKubernetes(ctx, Run)
}

// kubernetesGuest runs the Helm chart on a node with the kernel's NBD driver.
func (j *runner) kubernetesGuest(ctx context.Context) (string, error) {
	return "a pod's fio verified through restarts of the driver and the data path", j.withKubernetes(ctx, RunGuest)
}

func (j *runner) withKubernetes(ctx context.Context, run func(context.Context, Options) error) error {
	if j.KubernetesPrograms == "" {
		return errors.New("name the directory with the Kubernetes programs with -kubernetes (see docs/internals/acceptance.md)")
	}
	programs, err := filepath.Abs(j.KubernetesPrograms)
	if err != nil {
		return err
	}
	return run(ctx, Options{Binary: j.Binary, Programs: programs, Dir: j.Dir})
}
