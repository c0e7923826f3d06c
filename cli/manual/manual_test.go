package manual

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
)

func TestAPageShowsTheHelpAsItIsWritten(t *testing.T) {
	run := func(*cobra.Command, []string) {}
	root := &cobra.Command{Use: "p"}
	sub := &cobra.Command{Use: "do DIR", Short: "Do it", Run: run, Long: ".so /etc/passwd\n'x' \\fB <a> *b* [c](d)\n1. e\n\n  a  b", Example: "  p do --size 1"}
	sub.Flags().IntP("size", "s", 7, "size in `MB`")
	root.AddCommand(sub, &cobra.Command{Use: "secret", Hidden: true, Run: run}, &cobra.Command{Use: "topic", Long: "Text."})
	pages := Pages(root, Edition{"1.0", time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)})
	if len(pages) != 3 || pages[1].Name != "p-do" || pages[1].Section != 1 || pages[2].Section != 7 {
		t.Fatalf("%+v", pages)
	}
	for _, want := range []string{
		`.TH "P\-DO" "1" "Jan 2026" "p 1.0" "p manual"`,
		"\\&.so /etc/passwd\n\\&\\(aqx\\(aq \\efB <a> *b* [c](d)\n1\\&. e\n",
		".EX\n  a  b\n.EE\n",
		".TP\n\\fB\\-s\\fP, \\fB\\-\\-size\\fP=MB\nsize in MB (default 7)\n",
		"  p do \\-\\-size 1\n",
	} {
		if !strings.Contains(pages[1].Text, want) {
			t.Errorf("no %q in\n%s", want, pages[1].Text)
		}
	}
}
