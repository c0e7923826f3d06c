package cs_test

import (
	"os"
	"path/filepath"
	"testing"

	"pstorage/cli/clitest"
)

func TestAnExportThatFailsLeavesNoImageAndOverwritesNone(t *testing.T) {
	dir, image := stoppedCS(t), filepath.Join(t.TempDir(), "image")
	r := clitest.NewSession(t).Run("", "cs-export", dir, "7", image)
	if _, err := os.Stat(image); r.Code == 0 || err == nil {
		t.Errorf("without a replica: %+v, and the image: %v", r, err)
	}
	if err := os.WriteFile(image, []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	r = clitest.NewSession(t).Run("", "cs-export", dir, "7", image)
	if content, _ := os.ReadFile(image); r.Code == 0 || string(content) != "mine" {
		t.Errorf("with an existing image: %+v, and it has %q", r, content)
	}
}
