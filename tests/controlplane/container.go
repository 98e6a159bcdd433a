package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
)

// runtime does for a pod what a container runtime does: its first container runs in the root of its image, as its own
// user, with its environment, arguments and volumes.
type runtime struct {
	client kubernetes.Interface
	// The folder of the control plane.
	dir string
	// How pods find the API server; asked for once, when the first container starts.
	api func() ([]string, error)
}

// image returns the root of the image of the first container, if there is one for this name of a container.
func (r runtime) image(pod *core.Pod) string {
	container := &pod.Spec.Containers[0]
	path := filepath.Join(r.dir, "images", container.Name, container.Image)
	if _, err := os.Stat(path); err != nil {
		return ""
	}
	return path
}

// volumes is the folder of what pods have mounted.
func (r runtime) volumes() string { return filepath.Join(r.dir, "volumes") }

// logFile has the output of the last run of a container that runs only once, or whose log is its termination message.
func (r runtime) logFile(namespace, pod string) string {
	return filepath.Join(r.dir, namespace+"_"+pod+".out")
}

// runsOnce says whether the pod ends with its container: it belongs to a Job, or is a Helm test.
func runsOnce(pod *core.Pod) bool {
	// Kubernetes before 1.27 has only the label without a prefix.
	return pod.Labels["job-name"] != "" || pod.Annotations["helm.sh/hook"] == "test"
}

// begin is run in the namespaces of a pod: it mounts /proc and each volume into the root, and becomes the program.
const begin = `root=$1; shift
mkdir -p "$root/proc"; mount -t proc -o ro proc "$root/proc"
while [ "$1" != -- ]; do [ -e "$root$2" ] || mkdir -p "$root$2"; mount --bind "$1" "$root$2"; shift 2; done; shift
exec env -i "$@"`

// command returns what runs the first container of a pod in its image.
func (r runtime) command(pod *core.Pod, image string) ([]string, error) {
	container := &pod.Spec.Containers[0]
	mounts, err := r.mounts(pod, image)
	if err != nil {
		return nil, err
	}
	environment, expand, err := variables(pod, container)
	if err != nil {
		return nil, err
	}
	api, err := r.api()
	if err != nil {
		return nil, err
	}
	environment = append(environment, api...)
	// The environment of the container names no folder in which it is.
	chroot, err := exec.LookPath("chroot")
	if err != nil {
		return nil, err
	}
	user := pod.Spec.SecurityContext
	command := append([]string{"sh", "-ec", begin, "sh", image}, mounts...)
	command = append(append(command, "--"), environment...)
	command = append(command, chroot, fmt.Sprintf("--userspec=%d:%d", *user.RunAsUser, *user.RunAsGroup))
	if user.FSGroup != nil {
		command = append(command, fmt.Sprintf("--groups=%d", *user.FSGroup))
	}
	command = append(command, image)
	words := container.Command
	if len(words) == 0 {
		words = []string{"/usr/local/bin/zoobridge"} // The entrypoint of the image.
	}
	for _, word := range append(words, container.Args...) {
		command = append(command, expand.Replace(word))
	}
	return command, nil
}

// variables returns the environment as NAME=VALUE, and what replaces $(NAME) in arguments.
func variables(pod *core.Pod, container *core.Container) ([]string, *strings.Replacer, error) {
	fields := map[string]string{"metadata.name": pod.Name, "metadata.namespace": pod.Namespace}
	// Without RESOLV_MULTI, glibc returns only the first address of a name in /etc/hosts, unlike a cluster's DNS.
	environment, pairs := []string{"PATH=/usr/local/bin", "RESOLV_MULTI=on", "HOSTNAME=" + pod.Name}, []string{}
	for _, variable := range container.Env {
		// A value may have the variables before it.
		value := strings.NewReplacer(pairs...).Replace(variable.Value)
		if from := variable.ValueFrom; from != nil {
			if from.FieldRef == nil || fields[from.FieldRef.FieldPath] == "" {
				return nil, nil, fmt.Errorf("%s: the stand-in knows the name and the namespace of the pod only", variable.Name)
			}
			value = fields[from.FieldRef.FieldPath]
		}
		environment = append(environment, variable.Name+"="+value)
		pairs = append(pairs, "$("+variable.Name+")", value)
	}
	return environment, strings.NewReplacer(pairs...), nil
}

// mounts returns pairs of a path on this machine and a path in the image.
func (r runtime) mounts(pod *core.Pod, image string) ([]string, error) {
	mounts := []string{r.names(pod.Namespace), "/etc/hosts"}
	for _, file := range []string{mounts[0], filepath.Join(image, "etc/hosts")} {
		// It may be there.
		one, err := os.OpenFile(file, os.O_CREATE, 0o644)
		if err != nil {
			return nil, err
		}
		one.Close()
	}
	for _, mount := range pod.Spec.Containers[0].VolumeMounts {
		for _, volume := range pod.Spec.Volumes {
			if volume.Name != mount.Name {
				continue
			}
			path, err := r.volume(pod, volume)
			if err != nil {
				return nil, fmt.Errorf("volume %s: %w", volume.Name, err)
			}
			mounts = append(mounts, path, mount.MountPath)
		}
	}
	return mounts, nil
}

// volume makes the folder of a volume. That of a claim stays until the claim is deleted: another one has another uid.
func (r runtime) volume(pod *core.Pod, volume core.Volume) (string, error) {
	switch {
	case volume.PersistentVolumeClaim != nil:
		claims := r.client.CoreV1().PersistentVolumeClaims(pod.Namespace)
		claim, err := claims.Get(context.Background(), volume.PersistentVolumeClaim.ClaimName, meta.GetOptions{})
		if err != nil {
			return "", err
		}
		path := filepath.Join(r.volumes(), string(claim.UID))
		if err := os.MkdirAll(path, 0o770); err != nil {
			return "", err
		}
		// The group of a volume may write, whatever this process would allow to new files.
		return path, errors.Join(os.Chown(path, -1, int(*pod.Spec.SecurityContext.FSGroup)), os.Chmod(path, os.ModeSetgid|0o770))
	case volume.Projected != nil:
		return r.projected(pod, volume)
	case volume.EmptyDir != nil:
		path := filepath.Join(r.volumes(), string(pod.UID)+"-"+volume.Name)
		if err := os.MkdirAll(path, 0o777); err != nil {
			return "", err
		}
		return path, os.Chmod(path, 0o777)
	case volume.ConfigMap != nil:
		maps := r.client.CoreV1().ConfigMaps(pod.Namespace)
		config, err := maps.Get(context.Background(), volume.ConfigMap.Name, meta.GetOptions{})
		if err != nil {
			return "", err
		}
		return writeFiles(filepath.Join(r.volumes(), string(config.UID)), config.Data)
	case volume.Secret != nil:
		secrets := r.client.CoreV1().Secrets(pod.Namespace)
		secret, err := secrets.Get(context.Background(), volume.Secret.SecretName, meta.GetOptions{})
		if err != nil {
			return "", err
		}
		return r.secret(pod, volume, secret)
	case volume.DownwardAPI != nil:
		files := map[string]string{}
		for _, item := range volume.DownwardAPI.Items {
			files[item.Path] = pod.Annotations[strings.Split(item.FieldRef.FieldPath, "'")[1]]
		}
		return writeFiles(filepath.Join(r.volumes(), string(pod.UID)+"-"+volume.Name), files)
	}
	return "", fmt.Errorf("the stand-in has claims, ConfigMaps, Secrets, annotations, empty folders and tokens only")
}

// secret writes the files of a Secret volume.
func (r runtime) secret(pod *core.Pod, volume core.Volume, secret *core.Secret) (string, error) {
	files := map[string]string{}
	for _, item := range volume.Secret.Items {
		if _, ok := secret.Data[item.Key]; !ok {
			return "", fmt.Errorf("Secret %s has no key %s", secret.Name, item.Key)
		}
		files[item.Path] = string(secret.Data[item.Key])
	}
	if len(files) == 0 {
		for key, value := range secret.Data {
			files[key] = string(value)
		}
	}
	return writeFiles(filepath.Join(r.volumes(), string(pod.UID)+"-"+volume.Name), files)
}

// keepSecrets updates the volumes of a Secret when it changes.
func (r runtime) keepSecrets(factory informers.SharedInformerFactory) {
	pods := factory.Core().V1().Pods().Lister()
	update := func(_, object any) {
		secret := object.(*core.Secret)
		all, _ := pods.Pods(secret.Namespace).List(labels.Everything())
		for _, pod := range all {
			for _, volume := range pod.Spec.Volumes {
				if volume.Secret == nil || volume.Secret.SecretName != secret.Name {
					continue
				}
				if _, err := r.secret(pod, volume, secret); err != nil {
					log.Printf("pod %s: %v", pod.Name, err)
				}
			}
		}
	}
	factory.Core().V1().Secrets().Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{UpdateFunc: update})
}

func writeFiles(path string, files map[string]string) (string, error) {
	err := os.MkdirAll(path, 0o755)
	for name, text := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(path, name), []byte(text), 0o644))
	}
	return path, err
}
