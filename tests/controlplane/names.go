package main

import (
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"time"

	discovery "k8s.io/api/discovery/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"
)

// keepNames writes what a cluster's DNS says of the Services of each namespace, in the form of /etc/hosts. A pod of a
// headless Service has a name of its own; if it is not ready, only if the Service publishes such addresses. The name of a
// Service stands for its ready pods. Other names come from the file `hosts` of the control plane.
func (r runtime) keepNames(factory informers.SharedInformerFactory) {
	slices := factory.Discovery().V1().EndpointSlices().Informer()
	write := func(namespace string) {
		var lines strings.Builder
		lines.WriteString("127.0.0.1 localhost\n")
		if others, err := os.ReadFile(filepath.Join(r.dir, "hosts")); err == nil {
			lines.Write(others)
		}
		for _, object := range slices.GetStore().List() {
			if slice := object.(*discovery.EndpointSlice); slice.Namespace == namespace {
				writeNames(&lines, slice)
			}
		}
		// In place: the file is mounted in pods.
		if err := os.WriteFile(r.names(namespace), []byte(lines.String()), 0o644); err != nil {
			log.Printf("names of %s: %v", namespace, err)
		}
	}
	changed := workqueue.NewTyped[string]()
	go func() {
		for {
			namespace, _ := changed.Get()
			write(namespace)
			changed.Done(namespace)
			// Each write reads all slices. In a large cluster, the pause lets one write cover many changes.
			time.Sleep(time.Duration(len(slices.GetStore().List())) * time.Millisecond)
		}
	}()
	enqueue := func(object any) {
		if name, err := cache.DeletionHandlingObjectToName(object); err == nil {
			changed.Add(name.Namespace)
		}
	}
	slices.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: enqueue, DeleteFunc: enqueue, UpdateFunc: func(_, object any) { enqueue(object) },
	})
}

// names is that file.
func (r runtime) names(namespace string) string {
	return filepath.Join(r.volumes(), "hosts-"+namespace)
}

func writeNames(lines *strings.Builder, slice *discovery.EndpointSlice) {
	service := slice.Labels[discovery.LabelServiceName]
	for _, endpoint := range slice.Endpoints {
		if endpoint.Conditions.Ready == nil || *endpoint.Conditions.Ready {
			names := []string{service}
			if endpoint.Hostname != nil {
				names = append(names, *endpoint.Hostname+"."+service)
			}
			for _, name := range names {
				whole := name + "." + slice.Namespace + ".svc"
				fmt.Fprintln(lines, endpoint.Addresses[0], name, whole, whole+".cluster.local")
			}
		}
	}
}
