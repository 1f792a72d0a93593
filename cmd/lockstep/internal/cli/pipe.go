package cli

import (
	"context"
	"errors"
	"io"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// CancelOnPipeClose returns a context that is canceled when the reader closes the pipe, as with "| head
// -1". Without it, a command would not notice until its next write.
func CancelOnPipeClose(parent context.Context, w io.Writer) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	if f, ok := w.(*os.File); ok {
		go func() {
			if awaitPipeHangup(int32(f.Fd())) {
				cancel(SignalError{Signal: syscall.SIGPIPE})
			}
		}()
	}
	return ctx, func() { cancel(nil) }
}

// awaitPipeHangup blocks until the reading end of fd is closed. It returns false if the system cannot detect that.
func awaitPipeHangup(fd int32) bool {
	for {
		files := []unix.PollFd{{Fd: fd}} // no event mask is needed for POLLERR and POLLHUP
		_, err := unix.Poll(files, -1)
		if !errors.Is(err, unix.EINTR) {
			return err == nil && files[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
		}
	}
}
