package cmdutil

import (
	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
)

// LabelFlag adds --label to a command that creates something.
func LabelFlag(cmd *cobra.Command, labels *views.Labels) {
	cmd.Flags().Var(&labelFlag{labels: labels}, "label", "set a label, as `KEY=VALUE` (can be repeated)")
}

// labelFlag implements pflag.Value.
type labelFlag struct {
	labels *views.Labels
	pairs  []string
}

func (f *labelFlag) String() string { return "" }
func (f *labelFlag) Type() string   { return "label" }

func (f *labelFlag) Set(pair string) (err error) {
	f.pairs = append(f.pairs, pair)
	*f.labels, err = admin.ParseLabels(f.pairs)
	return err
}

// RepeatHelp explains the flag that UUIDFlag adds.
const RepeatHelp = `With --uuid, a program can safely repeat the command after an interruption. If the same arguments
have already created a volume with that UUID, the command returns that volume. If different
arguments have, it fails with exit code 5.`

// UUIDFlag adds --uuid to a command that creates a volume.
func UUIDFlag(cmd *cobra.Command, uuid *string) {
	cmd.Flags().StringVar(uuid, "uuid", "", "`UUID` of the new volume, which makes the command safe to repeat")
}

// RequireSpaceFlag adds --require-space to a command that creates volumes.
func RequireSpaceFlag(cmd *cobra.Command, require *bool) {
	cmd.Flags().BoolVar(require, "require-space", false, "fail if the cluster is full or has too few chunk servers for the replicas")
}

// FilterFlags adds the flags that filter and page a list.
func FilterFlags(cmd *cobra.Command, filter *admin.Filter) {
	f := cmd.Flags()
	f.StringArrayVar(&filter.Labels, "label", nil, "list only entries with this label, as `KEY[=VALUE]` (can be repeated)")
	f.IntVar(&filter.Limit, "limit", 0, "list at most `N` entries")
	f.StringVar(&filter.After, "after", "", "start after the entry with this `NAME`")
}
