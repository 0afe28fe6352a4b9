package packages

import (
	"os/exec"
	"testing"
)

// TestMakeInstall runs the recipes in a copy of the Makefile with a stand-in for the program, because other tests run bin/millrace meanwhile.
func TestMakeInstall(t *testing.T) {
	for _, program := range []string{"bash", "make"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("needs " + program)
		}
	}
	dir := t.TempDir()
	sh := shell{t: t, dir: root, env: []string{"DIR=" + dir, "HOME=" + dir + "/my home", "MAKEFLAGS="}}
	sh.run(`mkdir $DIR/tools $DIR/test $DIR/bin; cp Makefile $DIR; cp test/drills.mk $DIR/test; cp tools/install.sh $DIR/tools`)
	sh.run(`printf '#!/bin/sh\necho runs\n' >$DIR/bin/millrace`)
	sh.dir = dir
	sh.run(`make -o build install 'PREFIX=~/.local'`, "installed "+dir+"/my home/.local/bin/millrace", "not on your path")
	sh.run(`"$HOME/.local/bin/millrace"`, "runs")
	sh.run(`make -o build install DESTDIR=$DIR/stage PREFIX=/usr; stage/usr/bin/millrace`, "runs")
	sh.fails(`make -o build install PREFIX=$DIR/Makefile`, "You may not write to")
	sh.run(`make uninstall 'PREFIX=~/.local'; test ! -e "$HOME/.local/bin/millrace"`)
}
