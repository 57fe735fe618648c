"""The password `s3cret` in each format of htpasswd files, hashed by `openssl` and crypt(3)."""

from __future__ import annotations

PASSWORD = "s3cret"
HASHES = {
    "apr1": "$apr1$alfMPe0U$iGyAm432vcnYjzM3i7n8//",
    "md5": "$1$Bm0PD8YT$fEomQNTBYLGhuxBs/k61B1",
    "bcrypt": "$2y$05$abcdefghijklmnopqrstuuLK7U1u6pVRmL7L1BBM2aS35PSZnDXlK",
    "sha256": "$5$LKG//764YiUkUU9J$BUEdkwqwjYmJIpTo9esTHwfMFXMJTjZBRRgMsSKNoND",
    "sha512": "$6$ab$KK9w6Nf8ni2o0tPwhgMghGadcrGmbDqe1E1.NBbHCMWzifeJ69h6siykZ1oSw6xhlnrtW3Q8Ucy9f6bFfhGgd.",
    "sha1": "{SHA}/vNB+F2HQ559kaLUZbmHHvZrXpg=",
    "salted": "{SSHA}JVrhyTqab1YvH3vR2b1RYUumqqZzYWx0",
    "crypt": "abhWCwoTZY2c6",
    "plain": "{PLAIN}s3cret",
}
#: A password of more than two digests' length, with characters outside ASCII.
LONG_PASSWORD, LONG_HASH = "pä:ss " * 7, "$apr1$J9RkKLmO$6RTwPHC3XA8b4aBMWuuCf0"
