#!/bin/bash
# Makes the stores of the tests with OpenSSL 3.0 and keytool. The keys are public: use them for nothing else.
# Certificates are valid from 2020 to 2120. Nodes use RSA, whose signatures have one length, so simulated runs repeat.
set -euo pipefail
out=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cd "$work"
touch index
printf '%s\n' '[ca]' default_ca=own '[own]' database=index new_certs_dir=. rand_serial=yes serial=serial unique_subject=no \
  default_md=sha256 policy=any '[any]' commonName=supplied organizationName=optional > config

# issue NAME ISSUER SUBJECT EXTENSIONS [FLAG...]
issue() {
  local name=$1 issuer=$2 subject=$3 extensions=$4
  shift 4
  test -f "$name.key" || openssl genpkey -quiet -algorithm ed25519 -out "$name.key"
  openssl req -new -key "$name.key" -subj "$subject" -out request
  if [ "$name" = "$issuer" ]; then set -- -selfsign "$@"; else set -- -cert "$issuer.crt" "$@"; fi
  if [ -n "$extensions" ]; then echo "$extensions" > extensions; set -- -extfile extensions "$@"; fi
  openssl ca -batch -notext -preserveDN -config config -keyfile "$issuer.key" -in request -out "$name.crt" \
    -startdate 20200101000000Z -enddate 21200101000000Z "$@"
  cat "$name.key" "$name.crt" > "$name.pem"
}

for name in ca middle node; do openssl genrsa -out $name.key 2048; done
openssl ecparam -genkey -name prime256v1 -out sec1.key
ca=basicConstraints=critical,CA:TRUE client=extendedKeyUsage=clientAuth hosts=subjectAltName=DNS:localhost,IP:127.0.0.1
issue ca ca /CN=ca $ca
issue middle ca /CN=middle $ca
issue other-ca other-ca /CN=other $ca
issue node middle /CN=node $hosts
issue other-node other-ca /CN=node $hosts
issue server-only ca /CN=node extendedKeyUsage=serverAuth
issue ann ca /O=Example/CN=Ann $client
issue sec1 ca /CN=sec1 $client
issue expired ca /CN=expired $client -enddate 20210101000000Z
issue early ca /CN=early $client -startdate 21190101000000Z
issue sha1 ca /CN=sha1 $client -md sha1
issue version1 ca /CN=version1 ''
issue ca-as-leaf ca /CN=leaf $ca
cat middle.crt >> node.pem
{ cat middle.crt node.crt; openssl rsa -in node.key -traditional; } > node-pkcs1.pem
{ openssl pkcs8 -topk8 -in node.key -passout pass:key-secret; cat node.crt middle.crt; } > node-encrypted.pem
openssl pkcs12 -export -legacy -in node.pem -name node -passout pass:store-secret -out node-legacy.p12
from=(-importkeystore -srckeystore node-legacy.p12 -srcstorepass store-secret -srcalias node -deststorepass store-secret)
keytool "${from[@]}" -destkeystore node.p12 -deststoretype PKCS12
keytool "${from[@]}" -destkeystore node.jks -deststoretype JKS -destkeypass key-secret
keytool -importcert -noprompt -file ca.crt -storepass store-secret -keystore ca.p12 -storetype PKCS12
keytool -importcert -noprompt -file ca.crt -storepass store-secret -keystore ca.jks -storetype JKS
cp ca.crt other-ca.crt ./*.p12 ./*.jks node*.pem {other-node,server-only,ann,sec1,expired,early,sha1,version1,ca-as-leaf}.pem "$out"
