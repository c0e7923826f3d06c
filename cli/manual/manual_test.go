package manual

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestAPageShowsTheHelpAsItIsWritten(t *testing.T) {
	run := func(*cobra.Command, []string) {}
	root := &cobra.Command{Use: "p"}
	sub := &cobra.Command{Use: "do DIR", Short: "Do it", Run: run, Long: ".so /etc/passwd\n'x' \\fB\n\n  a  b", Example: "  p do --size 1"}
	sub.Flags().IntP("size", "s", 7, "size in `MB`")
	root.AddCommand(sub, &cobra.Command{Use: "secret", Hidden: true, Run: run}, &cobra.Command{Use: "topic", Long: "Text."})
	pages := Pages(root, Edition{"1.0", "2026-01-02"})
	if len(pages) != 3 || pages[1].Name != "p-do" || pages[1].Section != 1 || pages[2].Section != 7 {
		t.Fatalf("%+v", pages)
	}
	for _, want := range []string{
		`.TH "P\-DO" 1 "2026-01-02" "p 1.0" "p manual"`,
		"\\&.so /etc/passwd\n\\(aqx\\(aq \\efB\n.PP\n.nf\n  a  b\n.fi\n",
		"\\fB\\-s, \\-\\-size\\fR \\fIMB\\fR\nsize in MB (default 7)\n",
		"  p do \\-\\-size 1\n",
	} {
		if !strings.Contains(pages[1].Text, want) {
			t.Errorf("no %q in\n%s", want, pages[1].Text)
		}
	}
}
