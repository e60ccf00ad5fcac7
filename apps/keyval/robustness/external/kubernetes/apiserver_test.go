//go:build long

package kubernetes

import (
	"fmt"
	"strconv"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apiserver/pkg/apis/example"
	examplev1 "k8s.io/apiserver/pkg/apis/example/v1"
	"k8s.io/apiserver/pkg/registry/generic"
	"k8s.io/apiserver/pkg/registry/generic/registry"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/storagebackend"
)

// pods is the prefix of the objects.
const pods = "/pods"

// An apiServer has its own connections to all nodes, like each API server of a Kubernetes cluster.
type apiServer struct {
	direct storage.Interface
	cached storage.Interface // the same storage behind the watch cache, as requests see it
}

func startAPIServer(t *testing.T, endpoints []string) *apiServer {
	t.Helper()
	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, metav1.SchemeGroupVersion)
	for _, add := range []func(*runtime.Scheme) error{example.AddToScheme, examplev1.AddToScheme} {
		if err := add(scheme); err != nil {
			t.Fatal(err)
		}
	}
	codec := serializer.NewCodecFactory(scheme).LegacyCodec(examplev1.SchemeGroupVersion)
	config := storagebackend.NewDefaultConfig("/registry", codec)
	config.Transport.ServerList = endpoints
	resource := config.ForResource(schema.GroupResource{Resource: "pods"})
	open := func(with generic.StorageDecorator) storage.Interface {
		s, destroy, err := with(resource, pods, keyOf, registry.NamespaceReverseKeyFunc(pods), newPod, newPodList, storage.DefaultNamespaceScopedAttr, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(destroy)
		return s
	}
	return &apiServer{direct: open(generic.UndecoratedStorage), cached: open(registry.StorageWithCacher())}
}

func newPod() runtime.Object     { return new(example.Pod) }
func newPodList() runtime.Object { return new(example.PodList) }

// podNamed returns a pod that is not stored yet.
func podNamed(namespace, name string) *example.Pod {
	return &example.Pod{Namespace: namespace, Name: name, UID: types.UID(name)}
}

func keyOf(pod runtime.Object) (string, error) { return storage.NamespaceKeyFunc(pods+"/", pod) }

// path returns the key of the pod with the given name.
func path(pod *example.Pod) string { return fmt.Sprintf("%s/%s/%s", pods, pod.Namespace, pod.Name) }

// revisionOf returns the resourceVersion of an object or a list.
func revisionOf(object interface{ GetResourceVersion() string }) uint64 {
	revision, _ := strconv.ParseUint(object.GetResourceVersion(), 10, 64) // an invalid version becomes 0, which no object has
	return revision
}

// all selects every object, with the given page size; 0 means one page.
func all(page int64) storage.ListOptions {
	return storage.ListOptions{Recursive: true, Predicate: storage.SelectionPredicate{
		Label: labels.Everything(), Field: fields.Everything(), GetAttrs: storage.DefaultNamespaceScopedAttr, Limit: page,
	}}
}
