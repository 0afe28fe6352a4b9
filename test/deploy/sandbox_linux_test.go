package deploy

import (
	"bytes"
	"cmp"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	corev1 "k8s.io/api/core/v1"

	"millrace/test/chaos/netlab"
)

const (
	// binary is the image's only file; make helm-test builds it.
	binary     = "../../bin/millrace"
	entrypoint = "/millrace"
	domain     = "svc.cluster.local"
)

// sandbox is the surroundings of a pod's processes: address, files, environment and user.
type sandbox struct {
	k         *kube
	name      string
	spec      *corev1.PodSpec
	container *corev1.Container
	host      int
	addr      netip.Addr
	root      string // belongs to root, so that the pod can write to its volume alone
	env       []string
}

// newSandbox prepares a pod as the kubelet does. fullName is its name in DNS.
func (k *kube) newSandbox(name, fullName string, spec *corev1.PodSpec) *sandbox {
	s := &sandbox{k: k, name: name, spec: spec, container: &spec.Containers[0], host: network.acquire(k.t)}
	s.addr, s.root = netlab.Addr(s.host), filepath.Join(k.dir, fmt.Sprint("root-", s.host))
	s.write("etc/hosts", fmt.Sprintf("127.0.0.1 localhost\n%s %s %s\n", s.addr, fullName, name))
	s.write("etc/resolv.conf", fmt.Sprintf("search %s.%s %[2]s cluster.local\nnameserver %s\noptions ndots:5\n",
		k.release.namespace, domain, netlab.Addr(netlab.Client)))
	s.write(entrypoint, "")
	s.bind(binary, entrypoint)
	k.must(os.Mkdir(filepath.Join(s.root, "proc"), 0o755))
	s.bind("/proc", "proc")
	for _, m := range s.container.VolumeMounts {
		s.mount(m)
	}
	s.setEnv()
	return s
}

func (s *sandbox) write(name, content string) {
	path := filepath.Join(s.root, name)
	s.k.must(os.MkdirAll(filepath.Dir(path), 0o755))
	s.k.must(os.WriteFile(path, []byte(content), 0o644))
}

func (s *sandbox) bind(from, name string) {
	to := filepath.Join(s.root, name)
	s.k.must(syscall.Mount(from, to, "", syscall.MS_BIND, ""))
	s.k.mounts = append(s.k.mounts, to)
}

// mount provides a Secret, an empty directory, or else the pod's persistent volume.
func (s *sandbox) mount(m corev1.VolumeMount) {
	dir, group := filepath.Join(s.root, m.MountPath), int(*s.spec.SecurityContext.FSGroup)
	s.k.must(os.MkdirAll(dir, 0o755))
	for _, v := range s.spec.Volumes {
		if v.Name != m.Name {
			continue
		}
		if v.EmptyDir != nil {
			s.k.must(os.Chmod(dir, 0o777))
		} else {
			s.mountSecret(dir, v.Secret, group)
		}
		return
	}
	volume := s.k.volume(s.name)
	s.k.must(os.MkdirAll(filepath.Join(volume, "lost+found"), 0o700))
	s.k.must(os.MkdirAll(filepath.Join(volume, m.SubPath), 0o700))
	// Some storage drivers apply fsGroup to every file at each start, whatever fsGroupChangePolicy says.
	s.k.must(filepath.Walk(volume, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		mode := info.Mode() | 0o660
		if info.IsDir() {
			mode |= 0o110 | fs.ModeSetgid
		}
		return cmp.Or(os.Chown(path, -1, group), os.Chmod(path, mode))
	}))
	s.bind(filepath.Join(volume, m.SubPath), m.MountPath)
}

// mountSecret writes files as the kubelet does: they belong to root and the group, and lie behind two links.
func (s *sandbox) mountSecret(dir string, source *corev1.SecretVolumeSource, group int) {
	data, items := s.k.secret(source.SecretName), source.Items
	if items == nil {
		for key := range data {
			items = append(items, corev1.KeyToPath{Key: key, Path: key})
		}
	}
	mode := fs.FileMode(*cmp.Or(source.DefaultMode, new(corev1.SecretVolumeSourceDefaultMode))) | 0o440
	s.k.must(os.Mkdir(filepath.Join(dir, "..version"), 0o755))
	s.k.must(os.Symlink("..version", filepath.Join(dir, "..data")))
	for _, item := range items {
		file := filepath.Join(dir, "..version", item.Path)
		s.k.must(os.WriteFile(file, data[item.Key], mode))
		s.k.must(os.Chown(file, 0, group))
		s.k.must(os.Symlink(filepath.Join("..data", item.Path), filepath.Join(dir, item.Path)))
	}
}

func (s *sandbox) setEnv() {
	s.env = []string{"HOME=/", "HOSTNAME=" + s.name}
	for _, from := range s.container.EnvFrom {
		for name, value := range named[*corev1.ConfigMap](s.k.t, s.k.release, from.ConfigMapRef.Name).Data {
			s.env = append(s.env, name+"="+value)
		}
	}
	for _, v := range s.container.Env {
		value := s.expand(v.Value)
		if v.ValueFrom != nil {
			value = podField(s.k.t, s.k.release, s.name, v.ValueFrom.FieldRef.FieldPath)
		}
		s.env = append(s.env, v.Name+"="+value)
	}
}

// expand replaces each $(NAME) that the environment has so far.
func (s *sandbox) expand(text string) string {
	for _, v := range s.env {
		name, value, _ := strings.Cut(v, "=")
		text = strings.ReplaceAll(text, "$("+name+")", value)
	}
	return text
}

// mainCommand returns the container's command line. Kubernetes expands variables there, but not in hooks.
func (s *sandbox) mainCommand() []string {
	argv := []string{entrypoint}
	for _, arg := range s.container.Args {
		argv = append(argv, s.expand(arg))
	}
	return argv
}

// command returns a process in the sandbox, which the caller starts with the lab.
func (s *sandbox) command(argv []string) *exec.Cmd {
	user := s.spec.SecurityContext
	return &exec.Cmd{Path: argv[0], Args: argv, Env: s.env, Dir: "/", SysProcAttr: &syscall.SysProcAttr{
		Chroot:     s.root,
		Credential: &syscall.Credential{Uid: uint32(*user.RunAsUser), Gid: uint32(*user.RunAsGroup), Groups: []uint32{uint32(*user.FSGroup)}},
	}}
}

// exec is kubectl exec. It returns the standard output; an error has the standard error too.
func (s *sandbox) exec(argv ...string) (string, error) {
	var stdout, stderr bytes.Buffer
	cmd := s.command(argv)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := network.lab.Start(s.host, cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		err = fmt.Errorf("%s: %s: %w\n%s%s", s.name, strings.Join(argv, " "), err, &stdout, &stderr)
	}
	return stdout.String(), err
}
