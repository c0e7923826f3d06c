package pressure

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// AvoidHugePages keeps transparent huge pages out of a small process, whose memory they double. The
// process has some before main begins, so it executes itself again. The call must therefore come
// before anything that cannot be repeated.
func AvoidHugePages() error {
	mode, _ := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled") // missing if the kernel has none
	if !strings.Contains(string(mode), "[always]") {
		return nil
	}
	if disabled, err := unix.PrctlRetInt(unix.PR_GET_THP_DISABLE, 0, 0, 0, 0); err != nil || disabled != 0 {
		return err
	}
	if err := unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("PR_SET_THP_DISABLE: %w", err)
	}
	return restart()
}
