// Package manual makes manual pages of the commands' own help, so that the two cannot differ.
//
// In a description, empty lines separate paragraphs, and indented lines are shown as they are.
package manual

import (
	"fmt"
	"slices"
	"strings"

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
	Date    string // YYYY-MM-DD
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

// page is a page that is being written.
type page struct{ strings.Builder }

func (p *page) line(format string, args ...any) { fmt.Fprintf(p, format+"\n", args...) }

func text(command *cobra.Command, e Edition) string {
	var p page
	root := command.Root()
	p.line(`.TH "%s" %d "%s" "%s %s" "%[4]s manual"`, escape(strings.ToUpper(Name(command))), section(command), e.Date, root.Name(), escape(e.Version))
	p.line(".nh\n.ad l")
	p.line(".SH NAME\n%s \\- %s", escape(Name(command)), escape(command.Short))
	if section(command) == 1 {
		p.line(".SH SYNOPSIS\n\\fB%s\\fR%s", escape(command.CommandPath()), escape(usage(command)))
	}
	p.line(".SH DESCRIPTION")
	if p.paragraphs(command.Long); command.Long == "" {
		p.line("%s.", escape(command.Short))
	}
	p.commands(command)
	if section(command) == 1 {
		p.flags("OPTIONS", command.NonInheritedFlags())
		p.flags("COMMON OPTIONS", command.InheritedFlags())
	}
	if command.Example != "" {
		p.line(".SH EXAMPLES")
		p.verbatim(strings.Split(command.Example, "\n"))
	}
	if command.HasParent() {
		p.line(".SH SEE ALSO\n%s", reference(command.Parent()))
	}
	return p.String()
}

// usage returns what follows the command's name on a command line.
func usage(command *cobra.Command) string {
	rest := strings.TrimPrefix(command.UseLine(), command.CommandPath())
	if command.HasAvailableSubCommands() {
		rest += " COMMAND"
	}
	return rest
}

func (p *page) paragraphs(text string) {
	for i, paragraph := range strings.Split(strings.TrimSpace(text), "\n\n") {
		if i > 0 {
			p.line(".PP")
		}
		var indented []string
		for line := range strings.SplitSeq(paragraph, "\n") {
			if strings.HasPrefix(line, " ") || strings.HasPrefix(line, "\t") {
				indented = append(indented, line)
				continue
			}
			if p.verbatim(indented); line != "" {
				p.line("%s", escape(line))
			}
			indented = nil
		}
		p.verbatim(indented)
	}
}

// verbatim keeps the lines and their spaces.
func (p *page) verbatim(lines []string) {
	if len(lines) == 0 {
		return
	}
	p.line(".nf")
	for _, line := range lines {
		p.line("%s", escape(line))
	}
	p.line(".fi")
}

func (p *page) commands(command *cobra.Command) {
	for _, part := range []struct {
		title   string
		section int
	}{{"COMMANDS", 1}, {"TOPICS", 7}} {
		subs := slices.DeleteFunc(shown(command), func(c *cobra.Command) bool { return section(c) != part.section })
		if len(subs) > 0 {
			p.line(".SH %s", part.title)
		}
		for _, sub := range subs {
			p.line(".TP\n%s\n%s", reference(sub), escape(sub.Short))
		}
	}
}

func (p *page) flags(title string, flags *pflag.FlagSet) {
	if flags.HasAvailableFlags() {
		p.line(".SH %s", title)
	}
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		names := "--" + f.Name
		if f.Shorthand != "" {
			names = "-" + f.Shorthand + ", " + names
		}
		value, help := pflag.UnquoteUsage(f)
		if value != "" {
			value = ` \fI` + escape(value) + `\fR`
		}
		if !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) {
			help += " (default " + f.DefValue + ")"
		}
		p.line(".TP\n\\fB%s\\fR%s\n%s", escape(names), value, escape(help))
	})
}

func reference(command *cobra.Command) string {
	return fmt.Sprintf(`\fB%s\fR(%d)`, escape(Name(command)), section(command))
}

// special has the characters that roff would interpret, or print so that a shell does not take
// them.
var special = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, `"`, `\(dq`, "~", `\(ti`, "^", `\(ha`, "\n.", "\n\\&.")

func escape(text string) string {
	if strings.HasPrefix(text, ".") {
		return `\&` + special.Replace(text)
	}
	return special.Replace(text)
}
