package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	core "k8s.io/api/core/v1"
)

// podNetwork is a network namespace with the pod's address, and the container's command running in it.
type podNetwork struct {
	name    string
	address string
	// The latest run of the command; nil if there is no command.
	current atomic.Pointer[containerRun]
	// Closed when the command has exited and will not be restarted.
	done chan struct{}
	// Held while the command is started or told to stop.
	mutex    sync.Mutex
	stopping context.Context
	cancel   context.CancelFunc
	// Does the command run in the root of an image?
	isContainer bool
	ending      sync.Once
	ended       atomic.Bool
}

// containerRun is one process of a container.
type containerRun struct {
	*exec.Cmd
	restarts int32
	exited   atomic.Bool
	// Set before exited.
	termination *core.ContainerStateTerminated
}

// terminatedState reports a failure as the policy FallbackToLogsOnError does: with the last 2 KiB of the log.
func terminatedState(exitCode int, logFile string) *core.ContainerStateTerminated {
	if exitCode == 0 {
		return &core.ContainerStateTerminated{Reason: "Completed"}
	}
	logged, _ := os.ReadFile(logFile)
	message := string(logged[max(0, len(logged)-2048):])
	return &core.ContainerStateTerminated{ExitCode: int32(exitCode), Reason: "Error", Message: message}
}

const (
	// The delay before a restart doubles up to this. A real kubelet waits for up to five minutes.
	maxRestartDelay = 8 * time.Second
	bridgeName      = "zb-pods"
	// The address of this machine on that bridge.
	podGateway = "10.244.0.1"
)

// newPodNetwork makes the namespace, joins it to the bridge of all pods, and starts the command, or the
// container in its image. It needs root and iproute2. It calls changed after each exit and restart.
func newPodNetwork(pod *core.Pod, address string, containers runtime, changed func()) (*podNetwork, error) {
	n := &podNetwork{name: "zb-" + string(pod.UID)[:8], address: address, done: make(chan struct{})}
	if err := ensureBridge(); err != nil {
		return nil, err
	}
	outer := "v" + string(pod.UID)[:8]
	steps := []string{
		"ip netns add " + n.name,
		fmt.Sprintf("ip link add %s type veth peer name eth0 netns %s", outer, n.name),
		fmt.Sprintf("ip link set %s master %s up", outer, bridgeName),
		fmt.Sprintf("ip -n %s addr add %s/16 dev eth0", n.name, address),
		fmt.Sprintf("ip -n %s link set eth0 up", n.name),
		fmt.Sprintf("ip -n %s link set lo up", n.name),
		fmt.Sprintf("ip -n %s route add default via %s", n.name, podGateway),
	}
	if err := runAll(steps); err != nil {
		n.remove()
		return nil, err
	}
	n.isContainer = containers.image(pod) != ""
	if err := n.run(pod, containers, 0); err != nil {
		n.remove()
		return nil, err
	}
	n.stopping, n.cancel = context.WithCancel(context.Background())
	go n.supervise(pod, containers, changed)
	return n, nil
}

// supervise waits for the command, and restarts a container whose pod has the restart policy Always.
func (n *podNetwork) supervise(pod *core.Pod, containers runtime, changed func()) {
	defer close(n.done)
	restarts := n.isContainer && pod.Spec.RestartPolicy == core.RestartPolicyAlways
	for delay := time.Second; n.current.Load() != nil; delay = min(2*delay, maxRestartDelay) {
		last := n.current.Load()
		if !last.exited.Load() {
			last.Wait()
			last.termination = terminatedState(last.ProcessState.ExitCode(), containers.logFile(pod.Namespace, pod.Name))
			last.exited.Store(true)
			changed()
		}
		if !restarts || !sleep(n.stopping, delay) {
			return
		}
		n.mutex.Lock()
		if n.stopping.Err() == nil {
			if err := n.run(pod, containers, last.restarts+1); err != nil {
				log.Printf("restart of pod %s: %v", pod.Name, err)
			}
		}
		n.mutex.Unlock()
		changed()
	}
}

// process is the latest run of the pod's command, if it has one. The receiver may be nil.
func (n *podNetwork) process() *containerRun {
	if n == nil {
		return nil
	}
	return n.current.Load()
}

func (n *podNetwork) run(pod *core.Pod, containers runtime, restarts int32) (err error) {
	container := &pod.Spec.Containers[0]
	command := append(append([]string{}, container.Command...), container.Args...)
	if image := containers.image(pod); image != "" {
		if command, err = containers.command(pod, image); err != nil {
			return err
		}
	}
	if len(command) == 0 {
		return nil
	}
	process := exec.Command("ip", append([]string{"netns", "exec", n.name}, command...)...)
	process.Stdout, process.Stderr = os.Stdout, os.Stderr
	if runsOnce(pod) || container.TerminationMessagePolicy == core.TerminationMessageFallbackToLogsOnError {
		// The garbage collector closes it.
		file, err := os.Create(containers.logFile(pod.Namespace, pod.Name))
		if err != nil {
			return err
		}
		both := io.MultiWriter(file, os.Stdout)
		process.Stdout, process.Stderr = both, both
	}
	process.Env = os.Environ()
	for _, variable := range container.Env {
		process.Env = append(process.Env, variable.Name+"="+variable.Value)
	}
	if err := process.Start(); err != nil {
		return fmt.Errorf("run %v in namespace %s: %w", command, n.name, err)
	}
	n.current.Store(&containerRun{Cmd: process, restarts: restarts})
	return nil
}

// end stops it in the background, once, and calls after that. It says whether that is over.
func (n *podNetwork) end(grace time.Duration, after func()) bool {
	n.ending.Do(func() {
		go func() {
			n.stop(grace)
			n.ended.Store(true)
			after()
		}()
	})
	return n.ended.Load()
}

// stop ends the command, by force after grace, and removes the namespace.
func (n *podNetwork) stop(grace time.Duration) {
	n.mutex.Lock()
	n.cancel()
	n.mutex.Unlock()
	if process := n.process(); process != nil {
		process.Process.Signal(syscall.SIGTERM)
		select {
		case <-n.done:
		case <-time.After(grace):
			process.Process.Kill()
			<-n.done
		}
	}
	n.remove()
}

func (n *podNetwork) remove() {
	exec.Command("ip", "netns", "delete", n.name).Run()
	// Otherwise this machine goes on sending there for a while, and who connects hears nothing.
	exec.Command("ip", "neigh", "delete", n.address, "dev", bridgeName).Run()
}

// ensureBridge makes the bridge that joins all pods to this machine, once.
func ensureBridge() error {
	if exec.Command("ip", "link", "show", bridgeName).Run() == nil {
		return nil
	}
	return runAll([]string{
		"ip link add " + bridgeName + " type bridge",
		"ip addr add " + podGateway + "/16 dev " + bridgeName,
		"ip link set " + bridgeName + " up",
	})
}

func runAll(commands []string) error {
	for _, line := range commands {
		words := strings.Fields(line)
		if output, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s (pods in namespaces need root and iproute2)", line, err, strings.TrimSpace(string(output)))
		}
	}
	return nil
}
