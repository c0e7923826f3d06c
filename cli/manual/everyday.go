package manual

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
)

// Selection is a titled list of the names of top-level commands.
type Selection struct {
	Title    string
	Commands []string
}

// ShortenHelp limits the help of a root command to the everyday commands, and adds "help --all" for
// the complete list. It must follow FormatHelp.
func ShortenHelp(root *cobra.Command, everyday []Selection) {
	root.InitDefaultHelpCmd()
	all := child(root, "help").Flags().Bool("all", false, "list all commands, not only the everyday ones")
	complete := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		if c != root || *all {
			complete(c, args)
			return
		}
		var text sections
		text.add("Usage", synopsis(root))
		for _, s := range everyday {
			var commands []*cobra.Command
			for _, name := range s.Commands {
				commands = append(commands, child(root, name))
			}
			text.add(s.Title, commandList(commands))
		}
		text.add("Flags", flagList(root.LocalFlags()))
		fmt.Fprintf(c.OutOrStdout(), "%s\n\n%s\n\n%s\nRun '%s help --all' to list all commands and help topics.\n",
			wrap(root.Long), text, moreHelp(root), root.Name())
	})
}

// child returns a subcommand that must exist.
func child(parent *cobra.Command, name string) *cobra.Command {
	commands := parent.Commands()
	return commands[slices.IndexFunc(commands, func(c *cobra.Command) bool { return c.Name() == name })]
}
