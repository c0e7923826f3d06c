package manual

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// position is the annotation that orders the commands of a group, which cobra would sort by name.
const position = "position"

// AddGroup adds commands to a parent. Help lists them under a title, in the order given.
func AddGroup(parent *cobra.Command, title string, commands ...*cobra.Command) {
	parent.AddGroup(&cobra.Group{ID: title, Title: title})
	for i, c := range commands {
		if c.Annotations == nil {
			c.Annotations = map[string]string{}
		}
		c.GroupID, c.Annotations[position] = title, strconv.Itoa(i)
		parent.AddCommand(c)
	}
}

// group is a titled list of commands.
type group struct {
	title    string
	commands []*cobra.Command
}

// groups returns the visible subcommands: the declared groups, the remaining commands, and the
// help topics.
func groups(parent *cobra.Command) (all []group) {
	add := func(title string, belongs func(*cobra.Command) bool) {
		commands := slices.DeleteFunc(shown(parent), func(c *cobra.Command) bool { return !belongs(c) })
		slices.SortStableFunc(commands, func(a, b *cobra.Command) int { return rank(a) - rank(b) })
		if len(commands) > 0 {
			all = append(all, group{title, commands})
		}
	}
	rest := "Commands"
	for _, g := range parent.Groups() {
		add(strings.TrimSuffix(g.Title, ":"), func(c *cobra.Command) bool { return c.GroupID == g.ID })
		rest = "Other commands"
	}
	add(rest, func(c *cobra.Command) bool { return c.GroupID == "" && c.IsAvailableCommand() })
	add("Help topics", (*cobra.Command).IsAdditionalHelpTopicCommand)
	return all
}

func rank(c *cobra.Command) int {
	n, _ := strconv.Atoi(c.Annotations[position]) // without one, the order by name stays
	return n
}

// FormatHelp makes the help of a command, and of all commands below it, fit Width.
func FormatHelp(root *cobra.Command) {
	root.SetUsageFunc(func(c *cobra.Command) error {
		_, err := fmt.Fprintln(c.OutOrStderr(), usage(c))
		return err
	})
	root.SetHelpFunc(func(c *cobra.Command, _ []string) {
		text := wrap(cmp.Or(c.Long, c.Short+"."))
		if !c.IsAdditionalHelpTopicCommand() {
			text += "\n\n" + usage(c)
		}
		fmt.Fprintln(c.OutOrStdout(), text)
	})
}

// synopsis returns the indented command line of a command.
func synopsis(c *cobra.Command) string {
	line := c.UseLine()
	if c.HasAvailableSubCommands() {
		line = c.CommandPath() + " COMMAND [flags]"
	}
	return fill("  ", line, "      ", "")
}

// sections are the paragraphs of a help text.
type sections []string

// add appends a section, unless it is empty.
func (s *sections) add(title, body string) {
	if body != "" {
		*s = append(*s, title+":\n"+strings.TrimRight(body, "\n"))
	}
}

func (s sections) String() string { return strings.Join(s, "\n\n") }

// usage returns the part of a command's help that follows its description.
func usage(c *cobra.Command) string {
	var text sections
	text.add("Usage", synopsis(c))
	if len(c.Aliases) > 0 {
		text.add("Aliases", "  "+c.NameAndAliases())
	}
	for _, g := range groups(c) {
		text.add(g.title, commandList(g.commands))
	}
	text.add("Examples", wrapExamples(c.Example))
	text.add("Flags", flagList(c.LocalFlags()))
	text.add("Global flags", flagList(c.InheritedFlags()))
	if c.HasAvailableSubCommands() {
		text = append(text, moreHelp(c))
	}
	return text.String()
}

func flagList(flags *pflag.FlagSet) string {
	shown := pflag.FlagSet{SortFlags: flags.SortFlags}
	flags.VisitAll(func(f *pflag.Flag) {
		flag := *f
		if f.Value.Type() == "bool" {
			flag.Value = bareSwitch{f.Value}
		}
		shown.AddFlag(&flag)
	})
	return shown.FlagUsagesWrapped(Width)
}

// bareSwitch hides the IsBoolFlag method, for which pflag would append "[=true|false]" to the name.
type bareSwitch struct{ pflag.Value }

func commandList(commands []*cobra.Command) string {
	var list strings.Builder
	for _, c := range commands {
		list.WriteString(wrapLine(fmt.Sprintf("  %-*s  %s", c.NamePadding(), c.Name(), c.Short)) + "\n")
	}
	return list.String()
}

func moreHelp(c *cobra.Command) string {
	return fmt.Sprintf("Run '%s COMMAND --help' for more information about a command.", c.CommandPath())
}
