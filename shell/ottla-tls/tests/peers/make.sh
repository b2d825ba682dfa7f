#!/bin/bash
# Makes bundle.txt with OpenSSL 3.0, and lets Java judge its cases into verdicts.tsv. The keys are public: use them for
# nothing else. Certificates are valid from 2020 to 2120.
set -euo pipefail
out=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cd "$work"
touch index
printf '%s\n' '[ca]' default_ca=own '[own]' database=index new_certs_dir=. rand_serial=yes serial=serial unique_subject=no \
  default_md=sha256 policy=any '[any]' commonName=supplied > config

# issue NAME CURVE ISSUER SUBJECT EXTENSIONS [FLAG...]. Without extensions the certificate has version 1.
issue() {
  local name=$1 issuer=$3 extensions=$5
  openssl req -new -newkey ec -pkeyopt "ec_paramgen_curve:P-$2" -nodes -keyout "$name.key" -subj "$4" -out request
  shift 5
  if [ "$name" = "$issuer" ]; then set -- -selfsign "$@"; else set -- -cert "$issuer.crt" "$@"; fi
  if [ -n "$extensions" ]; then tr ' ' '\n' <<< "$extensions" > extensions; set -- -extfile extensions "$@"; fi
  openssl ca -batch -notext -preserveDN -config config -keyfile "$issuer.key" -in request -out "$name.crt" \
    -startdate 20200101000000Z -enddate 21200101000000Z "$@"
}
# show PEER TRUSTED HOST [ISSUER]: one case. The peer sends the issuer along.
show() { printf '%s\t%s\t%s\n' "$1${4:+,$4}" "$2" "$3" >> cases; }

host=k1.example.com own=/CN=k1.example.com
is_ca=basicConstraints=critical,CA:TRUE named=subjectAltName=DNS:$host plain=basicConstraints=CA:FALSE
for curve in 256 384 521; do
  for name in ca$curve impostor-ca$curve; do issue "$name" $curve "$name" /CN=ca $is_ca; done
done
for name in old-ca impostor-old-ca; do issue $name 256 $name /CN=old ''; done

# kind NAME CURVE ISSUER TRUSTED EXTENSIONS [FLAG...]: good, expired, forged and for another host. `self` is the
# certificate itself.
kind() {
  local name=$1 curve=$2 issuer=$3 trusted=$4
  shift 4
  issue "$name" "$curve" "${issuer/self/$name}" $own "$@"
  issue "expired-$name" "$curve" "${issuer/self/expired-$name}" $own "$@" -enddate 20210101000000Z
  local forger=impostor-$issuer
  issue "forged-$name" "$curve" "${forger/impostor-self/forged-$name}" $own "$@"
  show "$name" "${trusted/self/$name}" $host
  show "$name" "${trusted/self/$name}" k2.example.com
  show "expired-$name" "${trusted/self/expired-$name}" $host
  show "forged-$name" "${trusted/self/$name}" $host
}
kind version1 256 old-ca old-ca ''
kind own-ca 256 self self "$is_ca $named"
kind own-version1 256 self self ''
kind pinned 256 ca256 self $named
kind cn 256 ca256 ca256 $plain
kind ca-as-leaf 256 ca256 ca256 "$is_ca $named"
kind any-purpose 256 ca256 ca256 "$named extendedKeyUsage=anyExtendedKeyUsage"
kind p256-sha512 256 ca256 ca256 $named -md sha512
kind p384-sha512 384 ca384 ca384 $named -md sha512
kind p521-sha512 521 ca521 ca521 $named -md sha512
kind p521-sha384 256 ca521 ca521 $named -md sha384
kind p521-sha256 256 ca521 ca521 $named
show version1 old-ca $host old-ca
show forged-version1 old-ca $host impostor-old-ca

# leaf NAME SUBJECT EXTENSIONS HOST...
leaf() {
  issue "$1" 256 ca256 "$2" "$3"
  for asked in "${@:4}"; do show "$1" ca256 "$asked"; done
}
leaf cn-and-address $own subjectAltName=IP:127.0.0.1 $host 127.0.0.1 127.0.0.2
leaf cn-and-other-name $own subjectAltName=DNS:k2.example.com $host
leaf address-in-cn /CN=127.0.0.1 '' 127.0.0.1
leaf two-cns /CN=k2.example.com$own '' $host k2.example.com
leaf wildcard-cn '/CN=*.example.com' '' $host "a.$host" example.com
leaf capital-cn /CN=K1.Example.COM '' $host
leaf no-signing $own keyUsage=keyEncipherment $host
leaf only-a-ca $own "$is_ca keyUsage=keyCertSign" $host
leaf netscape-server $own nsCertType=server $host
leaf for-clients $own extendedKeyUsage=clientAuth $host
leaf unknown-extension $own 2.999.1=critical,DER:05:00 $host
show for-clients for-clients $host

# Who may issue: as an intermediate, and from the truststore.
issue limited 256 ca256 /CN=limited "$is_ca nameConstraints=critical,permitted;DNS:example.com"
issue elsewhere 256 ca256 /CN=elsewhere "$is_ca nameConstraints=critical,permitted;DNS:example.org"
issue a-version1 256 ca256 /CN=a ''
issue a-leaf 256 ca256 /CN=b $plain
issue no-constraints 256 ca256 /CN=c $named
issue no-issuing 256 ca256 /CN=d "$is_ca keyUsage=digitalSignature"
issue expired-middle 256 ca256 /CN=e $is_ca -enddate 20210101000000Z
for issuer in limited elsewhere a-version1 a-leaf no-constraints no-issuing expired-middle; do
  issue below-$issuer 256 $issuer $own ''
  show below-$issuer ca256 $host $issuer
  show below-$issuer $issuer $host
done

for file in *.crt; do
  name=${file%.crt}
  echo "== $name"
  if grep -qP "^$name[,\t]" cases; then cat "$name.key"; fi
  cat "$file"
done > "$out/bundle.txt"
java "$out/Verdicts.java" > "$out/verdicts.tsv"
