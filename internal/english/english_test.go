package english

import (
	"strings"
	"testing"
	"time"
)

func TestPhrases(t *testing.T) {
	seven := strings.Fields("a b c d e f g")
	for _, c := range [][2]string{
		{Count(0, "chunk"), "0 chunks"},
		{Count(uint64(1), "chunk"), "1 chunk"},
		{Count(2, "directory"), "2 directories"},
		{Agree(1, "{is|are} down; start the server{|s}"), "is down; start the server"},
		{Agree(2, "{is|are} down; start the server{|s}"), "are down; start the servers"},
		{Agree(2, `{"a":1} {a/b|c}`), `{"a":1} {a/b|c}`},
		{Names("volume", seven[:1], 1), "volume a"},
		{Names("volume", seven, 7), "volumes a, b, c, d, e and 2 more"},
		{Names("volume", seven[:2], 300), "volumes a, b and 298 more"},
		{Duration(-time.Second), "1 s"},
		{Duration(119 * time.Second), "119 s"},
		{Duration(5*time.Minute - 7*time.Second), "5 min"},
		{Duration(47 * time.Hour), "47 h"},
		{Duration(72 * time.Hour), "3 days"},
		{Sentence("échec"), "Échec."},
		{Sentence("2 chunks are lost."), "2 chunks are lost."},
		{Sentence(""), ""},
		{Capital("\xff"), "\xff"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}
