package level

// LagHasAge adds lag-ms to XINFO GROUPS key POLICY.
const LagHasAge = Seven
