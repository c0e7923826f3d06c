package cmdutil

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// synonyms are names that other tools use for the same command.
var synonyms = [][]string{
	{"ls", "list", "show"},
	{"rm", "delete", "remove", "del", "destroy"},
	{"create", "add", "new"},
	{"resize", "grow", "extend", "expand"},
	{"stat", "status", "health", "info"},
	{"map", "attach", "connect"},
	{"unmap", "detach", "disconnect"},
	{"switch", "rollback", "revert", "restore"},
	{"config", "get-config", "set-config"},
}

// volumeNouns precede the verb in other tools. Here, the commands for volumes are at the top level.
var volumeNouns = []string{"volume", "volumes", "vol", "image", "images"}

// UnknownCommand handles a name that is no sub-command of cmd.
func (env *Env) UnknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	message := fmt.Sprintf("unknown command %q", args[0])
	name := args[0]
	if !cmd.HasParent() && slices.Contains(volumeNouns, name) {
		if name = "ls"; len(args) > 1 {
			name = args[1]
		}
	}
	if near := meant(cmd, name); len(near) > 0 {
		message += "; did you mean " + strings.Join(near, ", ") + "?"
	}
	return Usagef("%s", message)
}

// WrongFlag explains a flag that cannot be parsed. After the name of an unknown command, it reports
// the name instead, since the flag belongs to that command.
func (env *Env) WrongFlag(cmd *cobra.Command, err error) error {
	env.JSON = env.JSON || asksForJSON(env.Args) // parsing may have stopped before that flag
	if cmd.HasSubCommands() && cmd.Flags().NArg() > 0 {
		return env.UnknownCommand(cmd, cmd.Flags().Args())
	}
	if strings.Contains(err.Error(), "missing unit in duration") {
		return Usagef("%w (examples: 5s, 2m)", err)
	}
	name, unknown := strings.CutPrefix(err.Error(), "unknown flag: --")
	if !unknown {
		return Coded(ExitUsage, err)
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	if near := alike(name, names); len(near) > 0 {
		return Usagef("%w; did you mean --%s?", err, strings.Join(near, ", --"))
	}
	return Coded(ExitUsage, err)
}

// asksForJSON reports whether a command line that cannot be parsed has --json.
func asksForJSON(args []string) (asked bool) {
	for _, arg := range args {
		switch name, value, hasValue := strings.Cut(arg, "="); {
		case arg == "--":
			return asked
		case name == "--json":
			asked, _ = strconv.ParseBool(value)
			asked = asked || !hasValue
		}
	}
	return asked
}

// maxNested is the most commands of the next level that are worth suggesting.
const maxNested = 3

// meant returns the subcommands of cmd that mean the same as the name. Without any, it returns the
// commands of that name one level down, or else the subcommands with similar names.
func meant(cmd *cobra.Command, name string) []string {
	var all, same, nested []string
	for _, c := range cmd.Commands() {
		if !c.IsAvailableCommand() {
			continue
		}
		all = append(all, c.Name())
		if synonymous(name, c.Name()) {
			same = append(same, c.Name())
		}
		if slices.ContainsFunc(c.Commands(), func(sub *cobra.Command) bool { return sub.IsAvailableCommand() && sub.Name() == name }) {
			nested = append(nested, c.Name()+" "+name)
		}
	}
	switch {
	case slices.Contains(all, name):
		return []string{name}
	case len(same) > 0:
		return same
	case len(nested) > 0 && len(nested) <= maxNested:
		return nested
	}
	return alike(name, all)
}

func synonymous(a, b string) bool {
	return slices.ContainsFunc(synonyms, func(group []string) bool { return slices.Contains(group, a) && slices.Contains(group, b) })
}

// alike returns the names that begin with the given one, or else those with the fewest typing
// errors, at most one for every three letters.
func alike(name string, names []string) (near []string) {
	name = strings.ToLower(name)
	for _, n := range names {
		if name != "" && strings.HasPrefix(n, name) {
			near = append(near, n)
		}
	}
	if len(near) > 0 {
		return near
	}
	least := max(1, len(name)/3) + 1
	for _, n := range names {
		switch d := slips(name, n); {
		case d < least:
			least, near = d, []string{n}
		case d == least && len(near) > 0:
			near = append(near, n)
		}
	}
	return near
}

// slips counts the typing errors between two words: letters that are missing, added, changed, or
// swapped with a neighbour.
func slips(a, b string) int {
	before, last, row := []int(nil), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range last {
		last[j] = j
	}
	for i := range len(a) {
		row[0] = i + 1
		for j := range len(b) {
			changed := 1
			if a[i] == b[j] {
				changed = 0
			}
			row[j+1] = min(last[j+1]+1, row[j]+1, last[j]+changed)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				row[j+1] = min(row[j+1], before[j-1]+1)
			}
		}
		before, last, row = last, row, make([]int, len(b)+1)
	}
	return last[len(b)]
}
