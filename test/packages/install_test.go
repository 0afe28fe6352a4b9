package packages

import (
	"fmt"
	"os"
	"testing"
)

// debianImage is a small Debian with systemd. The first run makes it, and Docker keeps it.
const debianImage = "millrace-test-debian:bookworm"

// boot starts systemd in a container without a network, and returns a shell in it. The files of the release
// are in its working directory, and $FILE is set as in distShell.
func boot(t *testing.T) shell {
	host := distShell(t)
	need(t, "docker", "docker.io")
	if _, err := host.try(`docker image inspect ` + debianImage); err != nil {
		need(t, "debootstrap", "debootstrap")
		host.run(`debootstrap --variant=minbase --include=systemd,dbus,rpm,redis-tools,tzdata bookworm $DIR/debian
			tar -c -C $DIR/debian --exclude=./var/cache/apt . | docker import - ` + debianImage)
	}
	name := fmt.Sprintf("millrace-%s-%d", t.Name(), os.Getpid())
	host.cleanUp(`docker exec `+name+` journalctl -n 60 -u millrace`, `docker rm -f `+name)
	// systemd needs SYS_ADMIN to mount control groups and to build the sandbox of a unit.
	host.run(`docker run -d -t --name ` + name + ` --network none --cgroupns private --tmpfs /run --tmpfs /sys/fs/cgroup \
		--cap-add SYS_ADMIN --security-opt seccomp=unconfined --security-opt apparmor=unconfined \
		-e container=docker -e FILE=$FILE -v "$PWD:/dist:ro" -w /dist ` + debianImage + ` /lib/systemd/systemd`)
	sh := shell{t: t, prefix: []string{"docker", "exec", name}}
	sh.await(`systemctl is-system-running`)
	// Docker's mounts are private. On a machine they are shared, and credentials reach a unit only then.
	sh.run(`mount --make-rshared /`)
	return sh
}

// show returns the command that prints properties of the unit.
func show(properties string) string { return "systemctl show millrace -p " + properties }

// packageTool has the commands of a package manager.
type packageTool struct{ install, upgrade, remove string }

func TestDistDeb(t *testing.T) {
	sh := boot(t)
	sh.run(`dpkg-deb -R $FILE.deb /tmp/next; sed -i 's/^Version: .*/Version: 99.0.0/' /tmp/next/DEBIAN/control
		dpkg-deb -Znone -b /tmp/next /tmp/next.deb`)
	checkLife(sh, packageTool{install: `dpkg -i $FILE.deb`, upgrade: `dpkg -i /tmp/next.deb`, remove: `dpkg --purge millrace`})
}

// TestDistRPM runs rpm on Debian, where it knows of no other packages.
func TestDistRPM(t *testing.T) {
	sh := boot(t)
	sh.prints(`rpm -qp --qf '%{VERSION}' $FILE.rpm`, sh.run(`echo $FILE | cut -d_ -f2 | tr - '~'`))
	checkLife(sh, packageTool{install: `rpm -i --nodeps $FILE.rpm`, upgrade: `rpm --reinstall --nodeps $FILE.rpm`, remove: `rpm -e millrace`})
}

// checkLife installs, starts, upgrades and removes the package, and finds the data with the next installation.
func checkLife(sh shell, tool packageTool) {
	sh.run(tool.install, "Millrace is not started")
	sh.run(show("ActiveState,UnitFileState"), "ActiveState=inactive", "UnitFileState=disabled")
	sh.prints(`systemd-analyze verify --man=no millrace.service`, "")
	sh.run(`ls /usr/share/millrace/millrace.rules.yml /usr/share/millrace/millrace.alerts.yml`)
	sh.run(`ls /usr/share/man/man1/millrace-server.1.gz; bash -n /usr/share/bash-completion/completions/millrace`)

	sh.run(`systemctl enable --now millrace; millrace status --wait`)
	sh.prints(`redis-cli XADD orders 1-1 id 1`, "1-1")
	sh.prints(`stat -c '%U %a' /var/lib/millrace`, "millrace 700")

	pid := sh.run(show("MainPID"))
	sh.run(`echo 'log-level: debug' >>/etc/millrace/millrace.yaml`)
	sh.run(tool.upgrade, "Millrace was not restarted", "systemctl restart millrace")
	sh.prints(show("MainPID"), pid)
	sh.run(`cat /etc/millrace/millrace.yaml`, "log-level: debug")
	sh.run(`systemctl restart millrace; millrace status --wait`)

	sh.run(`echo kept >/etc/millrace/secret; `+tool.remove, "/var/lib/millrace is kept")
	sh.fails(`redis-cli PING`, "refused")
	sh.prints(`find /usr /etc/systemd -name 'millrace*'; find /etc -name millrace.yaml; cat /etc/millrace/secret`, "kept")
	sh.run(tool.install + `; systemctl start millrace; millrace status --wait`)
	sh.prints(`redis-cli XLEN orders`, "1")
	sh.prints(`redis-cli XADD orders 2-1 id 2`, "2-1")
}

// clusterSettings makes the unit one of three nodes, with everything switched on that needs the system.
// A call outside SystemCallFilter kills it instead of failing, so that none goes unnoticed.
const clusterSettings = `cd /etc/millrace
(umask 077; for f in password http-token secret; do head -c 24 /dev/urandom | base64 >$f; done)
chown root:millrace secret; chmod 640 secret
cat >>millrace.yaml <<END
client-addr: 0.0.0.0:6379
peer-addr: 0.0.0.0:7947
gossip-addr: 0.0.0.0:7946
advertise: localhost
bootstrap-expect: 3
join: [localhost:7946, 127.0.0.2:8946, 127.0.0.3:8946]
cluster-secret-file: /etc/millrace/secret
requirepass-file: /run/credentials/millrace.service/password
http-token-file: /run/credentials/millrace.service/http-token
audit-log: /var/log/millrace/audit.log
END
mkdir /etc/systemd/system/millrace.service.d
printf '[Service]\nSystemCallErrorNumber=\nWatchdogSec=10s\n' >/etc/systemd/system/millrace.service.d/test.conf
systemctl daemon-reload`

// otherNodes starts the second and the third node.
const otherNodes = `for i in 2 3; do
	systemd-run millrace server --data /tmp/node$i --bootstrap-expect 3 --join 127.0.0.1:7946,127.0.0.2:8946,127.0.0.3:8946 \
		--client-addr 127.0.0.$i:7379 --peer-addr 127.0.0.$i:8947 --gossip-addr 127.0.0.$i:8946 --http-addr '' \
		--cluster-secret-file /etc/millrace/secret --requirepass-file /etc/millrace/password
done`

// TestDistUnit runs a node of a cluster in the sandbox of the unit, and ends it in each way.
func TestDistUnit(t *testing.T) {
	const login = ` --password-file /etc/millrace/password`
	sh := boot(t)
	sh.run(`dpkg -i $FILE.deb; ` + clusterSettings)

	// The first node starts without the others, and says that it waits.
	sh.run(`systemctl start millrace`)
	sh.await(show("ActiveState,StatusText"), "ActiveState=active", "1 of 3 expected nodes")
	sh.run(otherNodes)
	sh.await(show("StatusText"), "serving clients")
	sh.run(`cat /proc/$(`+show("MainPID --value")+`)/status`, "Seccomp:\t2", "NoNewPrivs:\t1", "CapEff:\t0000000000000000")

	// No work of the node needs a call that the filter forbids.
	sh.run(`millrace status --wait` + login)
	sh.run(`REDISCLI_AUTH=$(cat /etc/millrace/password); redis-benchmark -q -a $REDISCLI_AUTH -n 30000 -P 16 -r 1000 XADD s:__rand_int__ '*' v $(printf %01000d 0)`)
	sh.run(`millrace status --addr http://127.0.0.1:9646 --token-file /etc/millrace/http-token`)
	sh.run(`exec 3<>/dev/tcp/127.0.0.1/9646; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; cat <&3`, "process_start_time_seconds")
	sh.run(`millrace verify` + login + `; millrace backup init /tmp/backup; millrace backup create /tmp/backup` + login)
	sh.run(`millrace cluster secret rotate /etc/millrace/secret`+login, "done")
	sh.run(`test -s /var/log/millrace/audit.log; systemctl stop millrace`)
	sh.run(show("Result,ExecMainStatus"), "Result=success", "ExecMainStatus=0")
	sh.prints(`journalctl -u millrace | grep -c -e 'Scheduled restart' -e SYS || true`, "0")

	// The watchdog ends a frozen node, and it comes back although Go's usual exit code for that is 2.
	sh.run(`systemctl start millrace; kill -STOP $(` + show("MainPID --value") + `)`)
	sh.await(`journalctl -u millrace`, "Watchdog timeout")
	sh.await(show("NRestarts,StatusText"), "NRestarts=1", "serving clients")

	// A node with a wrong setting stays down. A missing credential is one.
	sh.fails(`rm /etc/millrace/http-token; systemctl restart millrace`, "failed")
	sh.run(show("ActiveState,ExecMainStatus"), "ActiveState=failed", "ExecMainStatus=2")
	sh.await(`journalctl -u millrace`, "http-token is empty")
}
