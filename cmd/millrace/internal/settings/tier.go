package settings

import (
	"github.com/spf13/cobra"

	"millrace/cmd/millrace/internal/cli"
	"millrace/node/tier"
)

// TierFlags adds the flags by which a tool reaches the bucket of tiered storage.
func TierFlags(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().String("tier", "", "`bucket` of tiered storage, as the nodes have it in --tier")
	cmd.Flags().String("tier-identity-file", "", "`file` with the age identities of that bucket")
	return cmd
}

// OpenTier returns the bucket of TierFlags, or nil if there is none.
func OpenTier(cmd *cobra.Command) (*tier.Bucket, error) {
	if cmd.Flags().Lookup("tier") == nil {
		return nil, nil
	}
	address, identities := cmd.Flag("tier").Value.String(), cmd.Flag("tier-identity-file").Value.String()
	switch {
	case address == "" && identities != "":
		return nil, cli.UsageError("--tier-identity-file needs --tier")
	case address == "":
		return nil, nil
	}
	b, err := tier.Open(address, identities)
	if err != nil {
		return nil, cli.UsageError("--tier: %v", err)
	}
	return b, nil
}
