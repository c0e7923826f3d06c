package host

import (
	"pstorage/cli/cmdutil"
	"pstorage/cs"
	"pstorage/cs/advice"
)

// WarnOfDisks says what is wrong with the disks of a new chunk server.
func WarnOfDisks(env *cmdutil.Env, o cs.CreateOptions) {
	all, _ := ReadServices(env.Layout()) // then there are fewer warnings
	var others []string
	for _, s := range without(all, o.Dir) {
		if s.Kind == "cs" {
			others = append(others, s.Dir)
		}
	}
	here := advice.ThisHost()
	env.Warn(here.OfServer(o.Dir, others))
	if o.Journal != "" {
		env.Warn(here.OfSSD(o.Journal, []string{o.Dir}))
	}
}
