package plan

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"pstorage/cli/cmdutil"
)

var errBusy = errors.New("the disk is busy")

// recorder builds steps that record their titles when they run.
type recorder struct{ ran []string }

func (r *recorder) step(title string, destructive bool, err error) Step {
	return Step{Title: title, Destructive: destructive, Run: func(_ context.Context, progress Progress) error {
		r.ran = append(r.ran, title)
		progress("half")
		progress("half")
		return err
	}}
}

func TestNoStepRunsBeforeADestructivePlanIsConfirmed(t *testing.T) {
	for name, c := range map[string]struct {
		options Options
		answer  string
		code    int
		steps   int
	}{
		"no terminal": {code: cmdutil.ExitRefused},
		"declined":    {answer: "n\n", code: cmdutil.ExitRefused},
		"dry run":     {options: Options{DryRun: true, Yes: true}},
		"confirmed":   {answer: "y\n", steps: 2},
		"flag":        {options: Options{Yes: true}, steps: 2},
	} {
		t.Run(name, func(t *testing.T) {
			var r recorder
			var out strings.Builder
			env := &cmdutil.Env{Err: &out, In: strings.NewReader(c.answer), Interactive: c.answer != ""}
			err := Plan{r.step("stop", false, nil), r.step("erase", true, nil)}.Run(t.Context(), env, c.options)
			if cmdutil.ExitCode(err) != c.code || len(r.ran) != c.steps {
				t.Errorf("ran %q, with the error %v", r.ran, err)
			}
			if !strings.Contains(out.String(), "  2. erase (cannot be undone)\n") || strings.Count(out.String(), "half") != c.steps {
				t.Errorf("printed:\n%s", &out)
			}
		})
	}
}

func TestAFailedStepEndsThePlan(t *testing.T) {
	var r recorder
	p := Plan{r.step("stop", false, nil), r.step("mount", false, errBusy), r.step("start", false, nil)}
	err := p.Run(t.Context(), &cmdutil.Env{Err: &strings.Builder{}}, Options{})
	if !errors.Is(err, errBusy) || !strings.HasPrefix(err.Error(), "cannot mount: ") || !slices.Equal(r.ran, []string{"stop", "mount"}) {
		t.Errorf("ran %q, with the error %v", r.ran, err)
	}
}
