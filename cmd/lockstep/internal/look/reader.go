package look

import (
	"context"
	"errors"
	"io"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"lockstep/cmd/lockstep/internal/cli"
)

// whileRead returns a context that ends when the reader of a pipe has gone, as after "| head -1". A program that
// writes rarely would notice it only at its next write.
func whileRead(parent context.Context, w io.Writer) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	if f, is := w.(*os.File); is {
		go func() {
			if gone(int32(f.Fd())) {
				cancel(cli.SignalError{Signal: syscall.SIGPIPE})
			}
		}()
	}
	return ctx, func() { cancel(nil) }
}

// gone waits until nobody can read any more what is written to a file. It returns false if the system cannot tell.
func gone(fd int32) bool {
	for {
		files := []unix.PollFd{{Fd: fd}} // errors are reported without being asked for
		_, err := unix.Poll(files, -1)
		if !errors.Is(err, unix.EINTR) {
			return err == nil && files[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
		}
	}
}
