package transfer

import (
	"strings"
	"testing"

	"millrace/cmd/millrace/internal/clitest"
	"millrace/resp"
)

func TestMirrorWithoutProblem(t *testing.T) {
	addr := clitest.ClientPort(t, "", func(string) resp.Value {
		return resp.BulkString(`[{"name":"m","from":"db1:6379","state":"following"}]`)
	})
	if _, out, _ := execute(t, "mirror", "list", "--addr", addr); !strings.HasSuffix(out, "db1:6379  -\n") {
		t.Errorf("the list is\n%s", out)
	}
}
