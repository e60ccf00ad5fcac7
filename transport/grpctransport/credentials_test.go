package grpctransport

import (
	"testing"

	"github.com/forkbikash/keyval/transport/internal/testbed"
)

func TestImpostors(t *testing.T) { testbed.Impostors(t, Open) }

func TestRevocation(t *testing.T) { testbed.Revocation(t, Open) }
