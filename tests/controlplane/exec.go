package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"k8s.io/cri-streaming/pkg/streaming/remotecommand"
	utilexec "k8s.io/utils/exec"
)

// serveExec answers `kubectl exec` and `kubectl logs`: the API server sends them to the kubelet of the pod's node, here by
// loopback. It returns the port.
func (k *kubelets) serveExec(ctx context.Context, pki string) (int32, error) {
	certificate, err := tls.LoadX509KeyPair(filepath.Join(pki, "kubelet.crt"), filepath.Join(pki, "kubelet.key"))
	if err != nil {
		return 0, err
	}
	authority, err := os.ReadFile(filepath.Join(pki, "ca.crt"))
	if err != nil {
		return 0, err
	}
	clients := x509.NewCertPool()
	clients.AppendCertsFromPEM(authority)
	// An upgrade to a stream needs HTTP/1.1.
	config := &tls.Config{
		Certificates: []tls.Certificate{certificate}, NextProtos: []string{"http/1.1"},
		ClientCAs: clients, ClientAuth: tls.RequireAndVerifyClientCert,
	}
	listener, err := tls.Listen("tcp", "127.0.0.1:0", config)
	if err != nil {
		return 0, err
	}
	handler := http.NewServeMux()
	handler.HandleFunc("/exec/{namespace}/{pod}/{container}", k.exec)
	handler.HandleFunc("/containerLogs/{namespace}/{pod}/{container}", func(writer http.ResponseWriter, request *http.Request) {
		http.ServeFile(writer, request, k.containers.logFile(request.PathValue("namespace"), request.PathValue("pod")))
	})
	server := &http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second}
	go func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			log.Printf("exec: %v", err)
		}
	}()
	context.AfterFunc(ctx, func() { server.Close() })
	return int32(listener.Addr().(*net.TCPAddr).Port), nil
}

func (k *kubelets) exec(writer http.ResponseWriter, request *http.Request) {
	options, err := remotecommand.NewOptions(request)
	if err != nil {
		http.Error(writer, err.Error(), http.StatusBadRequest)
		return
	}
	key := request.PathValue("namespace") + "/" + request.PathValue("pod")
	remotecommand.ServeExec(writer, request, k, key, "", request.PathValue("container"), request.Form["command"], options,
		time.Hour, remotecommand.DefaultStreamCreationTimeout, remotecommand.SupportedStreamingProtocols)
}

// ExecInContainer runs a command where the pod's container runs: in its namespaces and root, as its user, with its
// environment. The name of the pod is its key.
func (k *kubelets) ExecInContainer(
	ctx context.Context, key, _, _ string, words []string, in io.Reader, out, err io.WriteCloser,
	_ bool, _ <-chan remotecommand.TerminalSize, _ time.Duration,
) error {
	k.mutex.Lock()
	state := k.states[key]
	k.mutex.Unlock()
	if state == nil || state.network.process() == nil {
		return fmt.Errorf("pod %s has no image here, so it runs no container", key)
	}
	pid := state.network.process().Process.Pid
	environment, failed := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
	status, unread := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if failed = errors.Join(failed, unread); failed != nil {
		return failed
	}
	enter := []string{"--target", fmt.Sprint(pid), "--net", "--mount", "--root", "--wd"}
	for _, line := range strings.Split(string(status), "\n") {
		for name, option := range map[string]string{"Uid:": "--setuid", "Gid:": "--setgid"} {
			if ids := strings.Fields(line); len(ids) > 1 && ids[0] == name {
				enter = append(enter, option, ids[1])
			}
		}
	}
	command := exec.CommandContext(ctx, "nsenter", append(append(enter, "--"), words...)...)
	command.Env = strings.Split(strings.Trim(string(environment), "\x00"), "\x00")
	command.Stdin, command.Stdout, command.Stderr = in, out, err
	// The client may keep its input open.
	command.WaitDelay = time.Second
	ended := command.Run()
	if status := (&exec.ExitError{}); errors.As(ended, &status) {
		return utilexec.CodeExitError{Err: ended, Code: status.ExitCode()}
	}
	return ended
}
