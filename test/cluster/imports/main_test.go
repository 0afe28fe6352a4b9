package imports

import (
	"testing"

	"millrace/test/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }
