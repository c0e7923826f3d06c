//go:build race

package effort

const raceEnabled = true
