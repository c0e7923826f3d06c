package recovery_test

import (
	"testing"
	"time"
)

func TestAReturningServerGetsTheChunksThatOverflowedMeanwhile(t *testing.T) {
	stage(t, func(t *testing.T, c *scene) {
		c.addAt("a", "", 0)
		c.addAt("b", "", 1)
		c.s[0].Stop()
		time.Sleep(time.Second)
		c.large(10)
		c.s[0].Start()
		c.Within(10*time.Second, "all are on their tier", func() bool { return c.s[0].Held() == 10 && c.s[1].Held() == 0 })
	})
}
