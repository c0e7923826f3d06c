// Package manual formats the commands' help: for --help, as manual pages, and as the command
// reference in docs.
//
// In a description, empty lines separate paragraphs, and indented lines are shown as they are.
package manual

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra/doc"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Page is a manual page in the format of man(7).
type Page struct {
	Name    string // pstorage-iscsi-create
	Section int    // 1 for a command, 7 for a topic
	Text    string
}

// Edition is what the foot of every page shows.
type Edition struct {
	Version string
	Date    time.Time
}

// Pages returns the page of a command, and those of all that is below it and not hidden.
func Pages(command *cobra.Command, e Edition) []Page {
	pages := []Page{{Name(command), section(command), text(command, e)}}
	for _, sub := range shown(command) {
		pages = append(pages, Pages(sub, e)...)
	}
	return pages
}

// Name returns the name of a command's page.
func Name(command *cobra.Command) string { return strings.ReplaceAll(command.CommandPath(), " ", "-") }

func section(command *cobra.Command) int {
	if command.IsAdditionalHelpTopicCommand() {
		return 7
	}
	return 1
}

func shown(command *cobra.Command) []*cobra.Command {
	return slices.DeleteFunc(slices.Clone(command.Commands()), func(c *cobra.Command) bool {
		return !c.IsAvailableCommand() && !c.IsAdditionalHelpTopicCommand()
	})
}

func text(command *cobra.Command, e Edition) string {
	root := command.Root().Name()
	header := doc.GenManHeader{Section: strconv.Itoa(section(command)), Date: &e.Date, Source: root + " " + e.Version, Manual: root + " manual"}
	var page strings.Builder
	_ = doc.GenMan(inMarkdown(command), &header, &page) // with a date, only the writer can fail
	roff := strings.NewReplacer(
		root+"("+header.Section+")", root+"(1)", // cobra/doc puts the parent in the page's own section
		".SH NAME", ".nh\n.ad l\n.SH NAME", // its own .nh comes before .TH, which resets it
		"[=false]\n", "\n",
	).Replace(page.String())
	return literal.Replace(option.ReplaceAllString(roff, "\n.TP\n$1\n"))
}

// option matches the head of an option, which cobra/doc runs together with its description.
var option = regexp.MustCompile(`(?:\n\n\.PP)?\n(\\fB-.*)\n\t`)

// literal keeps roff from printing typographic characters, which a shell would not accept.
var literal = strings.NewReplacer(`\\`, `\e`, `\-`, `\-`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "~", `\(ti`, "^", `\(ha`)

// inMarkdown returns a copy of a command for cobra/doc, which reads all help as Markdown and
// modifies the command. The copy has no subcommands: the description lists them, with the topics.
func inMarkdown(command *cobra.Command) *cobra.Command {
	use := command.Use
	if command.HasAvailableSubCommands() {
		use += " COMMAND"
	}
	out := &cobra.Command{
		Use:               command.Name() + escape(strings.TrimPrefix(use, command.Name())),
		Short:             escape(command.Short),
		Long:              paragraphs(cmp.Or(command.Long, command.Short+".")) + index(command, "COMMANDS", 1) + index(command, "TOPICS", 7),
		Example:           command.Example,
		DisableAutoGenTag: true,
	}
	copyFlags(out.Flags(), command.NonInheritedFlags())
	out.InitDefaultHelpFlag()
	out.Flag("help").Hidden = true
	if command.HasParent() {
		parent := &cobra.Command{Annotations: map[string]string{cobra.CommandDisplayNameAnnotation: command.Parent().CommandPath()}}
		parent.AddCommand(out)
		if section(command) == 1 {
			copyFlags(parent.PersistentFlags(), command.InheritedFlags())
		}
	}
	return out
}

// copyFlags copies flags so that cobra/doc shows the name of the value in place of the default.
func copyFlags(to, from *pflag.FlagSet) {
	from.VisitAll(func(f *pflag.Flag) {
		flag := *f
		flag.Value = unquoted{f.Value}
		value, help := describeFlag(f)
		flag.DefValue, flag.Usage = escape(cmp.Or(value, f.DefValue)), escape(help)
		to.AddFlag(&flag)
	})
}

// describeFlag returns the name of a flag's value, and its description with the default.
func describeFlag(f *pflag.Flag) (value, help string) {
	value, help = pflag.UnquoteUsage(f)
	if !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) {
		help += " (default " + strings.Trim(f.DefValue, "[]") + ")"
	}
	return value, help
}

// unquoted hides that a value is a string, which cobra/doc would quote with its escapes.
type unquoted struct{ pflag.Value }

func (unquoted) Type() string { return "" }

func paragraphs(text string) string {
	var out strings.Builder
	verbatim := false
	for line := range strings.Lines(strings.TrimSpace(text) + "\n\n") {
		if indented := line[0] == ' ' || line[0] == '\t'; indented != verbatim {
			out.WriteString("```\n")
			verbatim = indented
		}
		if !verbatim {
			line = escape(line)
		}
		out.WriteString(line)
	}
	return out.String()
}

// index lists the pages of a section that are below a command.
func index(command *cobra.Command, title string, number int) (list string) {
	for _, sub := range shown(command) {
		if section(sub) == number {
			list += fmt.Sprintf("**%s**(%d)\n: %s\n\n", Name(sub), number, escape(sub.Short))
		}
	}
	if list == "" {
		return ""
	}
	return "# " + title + "\n" + list
}

// markup matches what Markdown interprets anywhere, or as the start of a list or heading.
var markup = regexp.MustCompile("(?m)[][\\\\`*_<>&|]|^[-+#:]|^\\d+\\.")

func escape(text string) string {
	return markup.ReplaceAllStringFunc(text, func(s string) string { return s[:len(s)-1] + `\` + s[len(s)-1:] })
}
