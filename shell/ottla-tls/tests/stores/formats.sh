#!/bin/bash
# Makes further forms of the stores of make.sh, with OpenSSL 3.0 and keytool. The keys are public.
set -euo pipefail
cd "$(dirname "$0")"
rm -f node.jceks two-keys.p12 ec-*
for scheme in SHA1-3DES SHA1-RC2-40 SHA1-RC2-128 MD5-DES; do
  openssl pkcs8 -topk8 -v1 PBE-$scheme -provider legacy -provider default -in ann.pem -passout pass:key-secret > "ann-${scheme,,}.pem"
  openssl x509 -in ann.pem >> "ann-${scheme,,}.pem"
done
openssl x509 -in ca.crt -outform DER -out ca.der
openssl crl2pkcs7 -nocrl -certfile other-ca.crt -certfile ca.crt -outform DER -out ca.p7b
openssl pkcs7 -inform DER -in ca.p7b -out ca-p7b.pem

keytool -genseckey -alias secret -keyalg AES -keysize 128 -keystore node.jceks -storetype JCEKS -storepass store-secret -keypass key-secret
keytool -importkeystore -srckeystore node.p12 -srcstorepass store-secret -srcalias node -destalias a \
  -destkeystore node.jceks -deststoretype JCEKS -deststorepass store-secret -destkeypass key-secret
pair=(-genkeypair -keyalg EC -storepass store-secret -keypass store-secret -startdate 2020/01/01 -validity 36500)
keytool "${pair[@]}" -groupname secp256r1 -dname CN=localhost -keystore ec-256.jks -storetype JKS
keytool "${pair[@]}" -groupname secp384r1 -dname CN=localhost -keystore ec-384.p12
keytool "${pair[@]}" -groupname secp521r1 -dname CN=localhost -keystore ec-521.p12
cp node.p12 two-keys.p12
keytool "${pair[@]}" -groupname secp256r1 -dname CN=second.example -keystore two-keys.p12 -alias second
