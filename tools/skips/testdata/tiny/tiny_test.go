package tiny

import (
	"os"
	"testing"
)

func TestPasses(*testing.T) {}

func TestNeedsATool(t *testing.T) {
	t.Skip("needs hammer: not in PATH")
}

func TestTakesLong(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: takes long")
	}
}

func TestHasParts(t *testing.T) {
	t.Run("one", func(t *testing.T) { t.Skip("not here") })
	t.Run("two", func(*testing.T) {})
}

func TestFailsWhenAsked(t *testing.T) {
	switch os.Getenv("TINY") {
	case "fail":
		t.Error("it was asked to fail")
	case "panic":
		panic("it was asked to panic")
	case "exit":
		t.Log("about to exit")
		os.Exit(3)
	}
}
