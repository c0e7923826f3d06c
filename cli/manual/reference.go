package manual

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Reference returns the help of all visible commands as Markdown: the global flags, a table of
// contents, and a section for each group. A top-level command that parses its own arguments is
// described by the tree of the same name in separate.
func Reference(root *cobra.Command, separate ...*cobra.Command) string {
	var contents, body strings.Builder
	for _, g := range groups(root) {
		fmt.Fprintf(&contents, "**[%s](#%s)**\n\n%s", g.title, anchor(g.title), commandTable(g.commands))
		fmt.Fprintf(&body, "## %s\n\n", g.title)
		for _, c := range g.commands {
			tree := c
			for _, own := range separate {
				if own.Name() == c.Name() {
					tree = own
				}
			}
			describe(&body, c, tree, "###")
		}
	}
	page := "## Contents\n\n" + contents.String() + "## Global flags\n\n" + flagTable(root.LocalFlags()) + body.String()
	return strings.TrimRight(page, "\n") + "\n"
}

// describe writes the section of a command, followed by those of the commands below tree.
func describe(w *strings.Builder, c, tree *cobra.Command, heading string) {
	fmt.Fprintf(w, "%s %s\n\n%s\n\n", heading, title(c), markdown(cmp.Or(c.Long, c.Short+".")))
	if c.IsAdditionalHelpTopicCommand() {
		return
	}
	w.WriteString("Usage:\n\n" + codeBlock(synopsis(c)))
	if len(c.Aliases) > 0 {
		fmt.Fprintf(w, "Aliases: `%s`\n\n", strings.Join(c.Aliases, "`, `"))
	}
	w.WriteString(commandTable(shown(tree)) + flagTable(tree.LocalFlags()))
	if c.Example != "" {
		w.WriteString("Examples:\n\n" + codeBlock(wrapExamples(c.Example)))
	}
	for _, sub := range shown(tree) {
		describe(w, sub, sub, "####")
	}
}

// title returns the command line that runs a command or shows a topic.
func title(c *cobra.Command) string {
	if c.IsAdditionalHelpTopicCommand() {
		return c.Root().Name() + " help " + c.Name()
	}
	return c.CommandPath()
}

var notInAnchor = regexp.MustCompile(`[^a-z0-9 _-]`)

// anchor returns the fragment that links to a heading.
func anchor(heading string) string {
	return strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
}

func commandTable(commands []*cobra.Command) string {
	var rows []string
	for _, c := range commands {
		rows = append(rows, row(fmt.Sprintf("[`%s`](#%s)", c.Name(), anchor(title(c))), c.Short))
	}
	return table("Name", rows)
}

func flagTable(flags *pflag.FlagSet) string {
	var rows []string
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		name := "--" + f.Name
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		value, help := describeFlag(f)
		switch {
		case value != "" && f.NoOptDefVal != "":
			name += "[=" + value + "]"
		case value != "":
			name += " " + value
		}
		rows = append(rows, row("`"+name+"`", help))
	})
	return table("Flag", rows)
}

func row(name, description string) string {
	cells := strings.NewReplacer("|", `\|`, "\n", " ")
	return "| " + cells.Replace(name) + " | " + cells.Replace(inline(description)) + " |\n"
}

func table(heading string, rows []string) string {
	if len(rows) == 0 {
		return ""
	}
	return "| " + heading + " | Description |\n| --- | --- |\n" + strings.Join(rows, "") + "\n"
}

// codeBlock shows indented lines of help verbatim.
func codeBlock(lines string) string {
	return "```text\n" + strings.ReplaceAll("\n"+lines, "\n  ", "\n")[1:] + "\n```\n\n"
}

var (
	// token matches a quoted command line that has a flag, a flag, or a character of markup.
	token    = regexp.MustCompile(`"(?:[\w-]+ )*--?\w[\w =-]*"|\B(?:--[a-z][\w=-]*|-[a-zA-Z]\b)|[\\*<` + "`" + `]|\b_`)
	listItem = regexp.MustCompile(`^(?:\d+\.|-) `)
)

// inline escapes prose, and sets flags as code.
func inline(text string) string {
	return token.ReplaceAllStringFunc(text, func(s string) string {
		if len(s) == 1 {
			return `\` + s
		}
		return "`" + strings.Trim(s, `"`) + "`"
	})
}

// markdown converts a description. Indented lines become code blocks, and prose is refilled.
func markdown(text string) string {
	var blocks, lines []string
	flush := func() {
		switch {
		case len(lines) == 0:
		case strings.HasPrefix(lines[0], " "):
			blocks = append(blocks, strings.TrimSpace(codeBlock(strings.Join(lines, "\n"))))
		default:
			indent := strings.Repeat(" ", len(listItem.FindString(lines[0])))
			blocks = append(blocks, fill("", inline(strings.Join(lines, " ")), indent, ""))
		}
		lines = nil
	}
	for line := range strings.SplitSeq(wrap(text), "\n") {
		indented := strings.HasPrefix(line, " ")
		continues := len(lines) > 0 && (indented == strings.HasPrefix(lines[0], " ") || listItem.MatchString(lines[0]))
		if line == "" || listItem.MatchString(line) || !continues {
			flush()
		}
		if line != "" {
			lines = append(lines, line)
		}
	}
	flush()
	return strings.Join(blocks, "\n\n")
}
