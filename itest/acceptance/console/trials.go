package console

import (
	"context"
	"fmt"
	"os"

	"pstorage/itest/acceptance/trial"
)

type runner struct{ *trial.Env }

// Trials returns the acceptance tests of this package.
func Trials(env *trial.Env) []trial.Trial {
	j := &runner{env}
	return []trial.Trial{
		{Name: "console-newcomer", Run: j.consoleNewcomer},
		{Name: "console-states", Run: j.consoleStates},
		{Name: "console-scale", Run: j.consoleScale},
	}
}

func (j *runner) console() (Trial, error) {
	t := Trial{Binary: j.Binary, Dir: j.Dir, Pictures: j.Pictures}
	if j.Pictures == "" {
		return t, nil
	}
	return t, os.MkdirAll(j.Pictures, 0o755)
}

func (j *runner) consoleNewcomer(ctx context.Context) (string, error) {
	t, err := j.console()
	if err != nil {
		return "", err
	}
	return t.Newcomer(ctx)
}

func (j *runner) consoleStates(ctx context.Context) (string, error) {
	t, err := j.console()
	if err != nil {
		return "", err
	}
	return t.States(ctx)
}

func (j *runner) consoleScale(ctx context.Context) (string, error) {
	said, slowest, err := Trial{Binary: j.Binary, Dir: j.Dir}.Scale(ctx)
	if err == nil && slowest > PageTime {
		err = trial.TooSlow{Err: fmt.Errorf("%s: more than %v", said, PageTime)}
	}
	return said, err
}
