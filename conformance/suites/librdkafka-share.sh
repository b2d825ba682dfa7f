#!/usr/bin/env bash
# Runs the tests of librdkafka's share consumer that need a broker. They come with a later version than the other tests.
export RDKAFKA_SYS=4.11.1+2.16.0 TEST_KAFKA_VERSION=4.2.0 OPTIMIZE='-O0 -g0' TEST_SECONDS=${TEST_SECONDS:-900}
# The quick form leaves out three quarters of their cases, and still reports each test as passed.
export QUICK=
# One case sends records with each codec.
export ZSTD=enable
if [ "$1:$#" = run:3 ]; then set -- "$@" 0170 0171 0172 0173 0174 0175 0176 0177 0178 0179 0180 0181 0184 0185; fi
exec bash "$(dirname "$0")/librdkafka.sh" "$@"
