package cmdutil

import (
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/attr"
)

// AttributeFlags adds a flag for each volume attribute. The flags store their values in *values.
func AttributeFlags(cmd *cobra.Command, values *attr.Values) { attributeFlags(cmd, values, true) }

// ChangeableAttributeFlags is AttributeFlags without the attributes that are fixed once a volume
// exists.
func ChangeableAttributeFlags(cmd *cobra.Command, values *attr.Values) {
	attributeFlags(cmd, values, false)
}

func attributeFlags(cmd *cobra.Command, values *attr.Values, fixed bool) {
	*values = attr.Values{}
	for _, a := range attr.Table {
		if a.Fixed && !fixed {
			continue
		}
		cmd.Flags().Var(attributeFlag{*values, a.Name}, a.Name, a.Usage)
		if a.Choices != nil {
			_ = cmd.RegisterFlagCompletionFunc(a.Name, cobra.FixedCompletions(a.Choices, cobra.ShellCompDirectiveNoFileComp))
		}
	}
}

// attributeFlag implements pflag.Value.
type attributeFlag struct {
	values attr.Values
	name   string
}

func (f attributeFlag) String() string        { return f.values[f.name] }
func (f attributeFlag) Set(text string) error { f.values[f.name] = text; return nil }

// Type names the value in the help, after the last word of the attribute: --chunk-size SIZE.
func (f attributeFlag) Type() string {
	return strings.ToUpper(f.name[strings.LastIndex(f.name, "-")+1:])
}

// CompleteAttributes completes the names of attributes, and their values if these are few.
func CompleteAttributes(_ *cobra.Command, _ []string, typed string) (words []string, _ cobra.ShellCompDirective) {
	name, _, named := strings.Cut(typed, "=")
	if a, _ := attr.Find(name); named && a.Choices != nil {
		for _, choice := range a.Choices {
			words = append(words, name+"="+choice)
		}
		return words, cobra.ShellCompDirectiveNoFileComp
	}
	for _, a := range attr.Table {
		words = append(words, a.Name+"=")
	}
	return words, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}
