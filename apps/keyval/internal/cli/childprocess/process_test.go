package childprocess

import (
	"bufio"
	"errors"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

// roleVariable makes the test binary act as a command that leaves a process behind, or as that
// process.
const roleVariable = "CHILDPROCESS_TEST_ROLE"

func TestMain(m *testing.M) {
	switch os.Getenv(roleVariable) {
	case "leaves":
		left := exec.Command(os.Args[0])
		left.Env = append(os.Environ(), roleVariable+"=stays")
		left.Stdout = os.Stdout
		if err := left.Start(); err != nil {
			panic(err)
		}
		os.Exit(7)
	case "stays":
		signal.Ignore(syscall.SIGTERM)
		_, _ = os.Stdout.WriteString("here\n")
		time.Sleep(time.Hour)
	}
	os.Exit(m.Run())
}

// All descendants of a command are killed even without a front.
func TestProcess(t *testing.T) {
	t.Parallel()
	out, in, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close() //nolint:errcheck // read-only
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.Stdout = append(os.Environ(), roleVariable+"=leaves"), in
	p, err := Start(cmd, nil, false)
	_ = in.Close() // the command has its own copy
	if err != nil {
		t.Fatal(err)
	}
	var exit cmdline.ExitError
	if err := <-p.Ended(); !errors.As(err, &exit) || exit.Code != 7 {
		t.Errorf("the command ended with %v, want exit code 7", err)
	}
	printed := bufio.NewReader(out)
	if line, err := printed.ReadString('\n'); line != "here\n" {
		t.Fatalf("what the command left printed %q: %v", line, err)
	}
	select {
	case <-p.Gone():
		t.Error("what the command left is said to be gone, and is there")
	default:
	}
	p.Kill()
	<-p.Gone()
	if _, err := io.Copy(io.Discard, printed); err != nil { // EOF comes when the last process with the pipe exits
		t.Error(err)
	}
}
