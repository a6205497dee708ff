# shellcheck shell=sh
# Creates the same names in the partition $CONSUL_PARTITION, with $MARK in their contents.
set -e
consul namespace create -name shop -description "$MARK"
consul kv put key "$MARK"
consul kv put "$MARK" value
consul acl policy create -name same -description "$MARK" -rules 'key "key" { policy = "read" }'
consul acl role create -name same -description "$MARK" -policy-name same
consul acl token create -description "$MARK" -policy-name same |
    awk '$1 == "AccessorID:" { print $2 }' > "$MARK.token"
consul acl auth-method create -name same -type jwt -description "$MARK" -config @method.json
consul acl binding-rule create -method same -description "$MARK" -bind-type role -bind-name same |
    awk '$1 == "ID:" { print $2 }' > "$MARK.rule"
for name in same "$MARK"; do
    printf 'Kind = "service-defaults"\nName = "%s"\nMeta { mark = "%s" }' "$name" "$MARK" |
        consul config write -
    consul intention create -meta "mark=$MARK" "$name" api
    consul peering generate-token -name "$name" -meta "mark=$MARK"
    consul peering terms set -name "$name" -import "$MARK"
    consul services export -name "$name" -consumer-peers same
done
