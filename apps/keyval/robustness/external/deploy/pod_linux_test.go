//go:build long

package deploy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
)

// speeds are the factors by which durations are shortened.
type speeds struct {
	probes time.Duration // and the proxies' delay
	dns    time.Duration // and preStop, which waits for it
}

const (
	imageName = "keyval"
	// program is the path of keyval in the image.
	program = "/usr/bin/keyval"
)

// A pod is one run of a node, as a kubelet would start it: the image, which contains only the program,
// with the volumes, user, variables and probes of the manifest.
type pod struct {
	name  string
	ip    net.IP
	spec  corev1.PodSpec
	env   []string
	root  string // of its file system
	box   *sandbox
	names net.PacketConn
	speed speeds
	// unplug removes the pod's network immediately. Otherwise the kernel keeps it for up to two
	// minutes while it tries to close connections to peers that are gone. During that time, the
	// next pod with this address shares it with one that refuses connections.
	unplug func()

	process *exec.Cmd
	said    output
	exited  chan struct{}

	ready   atomic.Pointer[time.Time] // when its probe began to pass; nil if it fails
	leaving atomic.Bool               // the services no longer route clients here
	failed  atomic.Pointer[string]    // why Kubernetes would restart it
	probing sync.WaitGroup
	stop    context.CancelFunc // stops the probes
}

func (p *pod) container() *corev1.Container { return &p.spec.Containers[0] }

// output is what a process prints.
type output struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.Write(b)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}

var reference = regexp.MustCompile(`\$\((\w+)\)`)

// environment returns a container's environment. A variable may refer to earlier ones.
func environment(c *corev1.Container, fields map[string]string) ([]string, error) {
	values := map[string]string{}
	env := []string{"PATH=/usr/bin"} // of the image
	var err error
	for _, e := range c.Env {
		value := reference.ReplaceAllStringFunc(e.Value, func(ref string) string {
			known, ok := values[ref[2:len(ref)-1]]
			if !ok {
				err = errors.Join(err, fmt.Errorf("%s refers to %s, which does not stand before it", e.Name, ref))
			}
			return known
		})
		if e.ValueFrom != nil {
			value = fields[e.ValueFrom.FieldRef.FieldPath]
		}
		values[e.Name] = value
		env = append(env, e.Name+"="+value)
	}
	return env, err
}

// arguments returns the container's arguments, which may refer to its variables.
func (p *pod) arguments() []string {
	all := slices.Clone(p.container().Command)
	if all == nil {
		all = []string{filepath.Base(program)} // the image's entry point
	}
	all = append(all, p.container().Args...)
	for i := range all {
		for _, e := range p.env {
			name, value, _ := strings.Cut(e, "=")
			all[i] = strings.ReplaceAll(all[i], "$("+name+")", value)
		}
	}
	return all
}

// mount creates the file system. It runs on the sandbox's thread, which has its own mount namespace.
func (p *pod) mount(binary string, volumes map[string]string) error {
	if err := errors.Join(os.MkdirAll(p.root, 0o755), unix.Mount("pod", p.root, "tmpfs", 0, "mode=755")); err != nil {
		return err
	}
	bind := func(from, to string, flags uintptr) error {
		to = filepath.Join(p.root, to)
		info, err := os.Stat(from)
		if err == nil {
			err = os.MkdirAll(filepath.Dir(to), 0o755)
		}
		if err == nil && info.IsDir() {
			err = os.MkdirAll(to, 0o755)
		} else if err == nil {
			err = os.WriteFile(to, nil, 0o644)
		}
		if err == nil {
			err = unix.Mount(from, to, "", unix.MS_BIND|unix.MS_REC, "")
		}
		if err == nil && flags != 0 {
			err = unix.Mount("", to, "", unix.MS_BIND|unix.MS_REMOUNT|flags, "")
		}
		return err
	}
	image := func() error { return bind(binary, program, unix.MS_RDONLY) }
	if p.container().Image != imageName { // an image of small tools, for which the host's will do
		image = func() (err error) {
			for _, dir := range []string{"/bin", "/usr", "/lib", "/lib64"} {
				if _, gone := os.Stat(dir); gone == nil {
					err = errors.Join(err, bind(dir, dir, unix.MS_RDONLY))
				}
			}
			return err
		}
	}
	err := errors.Join(image(), bind("/proc", "/proc", 0), bind("/dev", "/dev", 0),
		os.Mkdir(filepath.Join(p.root, "etc"), 0o755),
		os.WriteFile(filepath.Join(p.root, "etc/resolv.conf"), []byte(resolvConf), 0o644),
		os.WriteFile(filepath.Join(p.root, "etc/hosts"), []byte("127.0.0.1 localhost\n"+p.ip.String()+" "+p.name+"\n"), 0o644))
	for _, m := range p.container().VolumeMounts {
		from, ok := volumes[m.Name]
		if !ok {
			return fmt.Errorf("there is no volume %s", m.Name)
		}
		var flags uintptr
		if m.ReadOnly {
			flags = unix.MS_RDONLY
		}
		err = errors.Join(err, bind(from, m.MountPath, flags))
	}
	if only := p.container().SecurityContext.ReadOnlyRootFilesystem; err == nil && only != nil && *only {
		err = unix.Mount("", p.root, "", unix.MS_REMOUNT|unix.MS_RDONLY, "")
	}
	return err
}

// command returns a command that runs in the container.
func (p *pod) command(ctx context.Context, args ...string) (*exec.Cmd, error) {
	if p.container().Image == imageName && args[0] != filepath.Base(program) {
		return nil, fmt.Errorf("the image has no %s", args[0])
	}
	cmd := exec.CommandContext(ctx, "/usr/bin/"+args[0], args[1:]...)
	cmd.Env, cmd.Dir = p.env, "/"
	as := p.spec.SecurityContext
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Chroot: p.root, Pdeathsig: syscall.SIGKILL,
		Credential: &syscall.Credential{Uid: uint32(*as.RunAsUser), Gid: uint32(*as.RunAsGroup), Groups: []uint32{uint32(*as.FSGroup)}},
	}
	return cmd, nil
}

// exec is kubectl exec.
func (p *pod) exec(ctx context.Context, input string, args ...string) (string, error) {
	cmd, err := p.command(ctx, args...)
	if err != nil {
		return "", err
	}
	var out, failure bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &out, &failure
	if err := p.box.do(cmd.Start); err != nil {
		return "", err
	}
	if err := cmd.Wait(); err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, failure.String())
	}
	return out.String(), nil
}

// run starts the container and its probes.
func (p *pod) run() error {
	var err error
	if p.process, err = p.command(context.Background(), p.arguments()...); err != nil {
		return err
	}
	p.process.Stdout, p.process.Stderr = &p.said, &p.said
	if err := p.box.do(p.process.Start); err != nil {
		return err
	}
	p.exited = make(chan struct{})
	go func() {
		_ = p.process.Wait() // ProcessState has the result
		close(p.exited)
	}()
	ctx, stop := context.WithCancel(context.Background())
	p.stop = stop
	if p.container().StartupProbe != nil { // only nodes have probes
		p.probing.Go(func() { p.watch(ctx) })
	}
	return nil
}

func (p *pod) ended() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// terminate stops the container of a deleted pod.
func (p *pod) terminate() error {
	// The proxies that route clients here learn of it only once the container is stopping.
	time.AfterFunc(time.Second/p.speed.probes, func() { p.leaving.Store(true) })
	if l := p.container().Lifecycle; l != nil && l.PreStop != nil {
		time.Sleep(time.Duration(l.PreStop.Sleep.Seconds) * time.Second / p.speed.dns)
	}
	if err := p.process.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) { // a removed node exits by itself
		return err
	}
	select {
	case <-p.exited:
	case <-time.After(time.Duration(*p.spec.TerminationGracePeriodSeconds) * time.Second):
		return errors.New("it does not end within its grace period")
	}
	if code := p.process.ProcessState.ExitCode(); code != 0 {
		return fmt.Errorf("it exited with %d", code)
	}
	time.Sleep(100 * time.Millisecond) // let the processes' last packets arrive before the network is removed
	return nil
}

// remove removes the rest of the pod, including its network.
func (p *pod) remove() {
	p.leaving.Store(true)
	if p.stop != nil {
		_ = p.process.Process.Kill() // it may have exited
		<-p.exited
		p.stop()
		p.probing.Wait()
	}
	if p.unplug != nil {
		p.unplug()
	}
	if p.names != nil {
		_ = p.names.Close() // no more lookups
	}
	p.box.close()
}
