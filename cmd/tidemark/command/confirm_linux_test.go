package command

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// onTerminal runs a command with a pseudo-terminal on which the answer is typed, and returns its exit code and the screen.
func onTerminal(t *testing.T, answer string, args ...string) (int, string) {
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	defer func() { require.NoError(t, keyboard.Close()) }()
	require.NoError(t, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	require.NoError(t, err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	defer func() { require.NoError(t, terminal.Close()) }()

	_, err = io.WriteString(keyboard, answer)
	require.NoError(t, err)
	code := Main(within(t), args, Streams{In: terminal, Out: terminal, Err: terminal})
	const end = '$'
	_, err = terminal.Write([]byte{end})
	require.NoError(t, err)
	screen, err := bufio.NewReader(keyboard).ReadString(end)
	require.NoError(t, err)
	return code, screen
}

func TestOnATerminalNothingIsDestroyedUntilTheUserAgrees(t *testing.T) {
	s := newTableShell(t)
	for _, c := range []struct {
		args    []string
		create  func()
		preview string
	}{
		{s.args("table drop t"), func() { s.run("write t --create", "name\na\nb\n") }, "would drop t: 2 rows"},
		{strings.Fields("topic delete t -s " + s.kafka), func() { done(t, "a\nb\n", "produce", "t", "-s", s.kafka) }, "would delete t: 1 partition, up to 2 records"},
	} {
		c.create()
		code, screen := onTerminal(t, "y\n", append(c.args, "mistyped")...)
		require.Equal(t, ExitFailed, code, screen)
		for _, answer := range []string{"\n", "no\n", "\x04"} {
			code, screen = onTerminal(t, answer, c.args...)
			require.Equal(t, ExitFailed, code, screen)
			require.Contains(t, screen, c.preview)
			require.Contains(t, screen, "nothing was changed")
		}
		code, screen = onTerminal(t, "Y\n", c.args...)
		require.Equal(t, ExitOK, code, screen)
		code, screen = onTerminal(t, "", c.args...)
		require.Equal(t, ExitFailed, code, "it is gone: %s", screen)

		c.create()
		code, screen = onTerminal(t, "", append(c.args, "--yes")...)
		require.Equal(t, ExitOK, code, screen)
		require.NotContains(t, screen, "Continue?")
	}
}
