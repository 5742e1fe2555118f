/**
 * Content-defined chunking with the same boundaries as every other client: FastCDC (2020, normalised) with the sizes in
 * docs/internals/formats.md. A file that the node already has is therefore not uploaded again.
 */

export const MAX_CHUNK_BYTES = 262_144;
const [MIN_CHUNK_BYTES, AVERAGE_CHUNK_BYTES] = [65_536, 131_072];

/** For each byte value, bytes 3 to 8 of the MD5 of that value repeated 64 times. Only these affect boundaries. */
const GEAR = `
  3c7d207e37dc 68ba91123086 880f882e7298 8e4e19fdcca7 385dfbd1632b 27001e25abe6 0bde3c9ad991 25676e9b7649
  9b29e08eb499 cbd21e577d58 baaada2acf6b 2d5ac73c2226 f24d6ed312b7 e036851d7c7e fe5e0013d81b 6304452cec14
  4632648e248f cf3dcd92b9b4 12e63c187856 f9d3821c00b6 7338750f6f8a 3dc6c1cb0b6f 45b69743a7f1 0fee404807eb
  3cfe07b83a5d 27898adb9a0f f5e91baa62be b866815f7d98 67c41ea9dcd3 fa65442bf22c 0da4c55631d9 e9cbc6545c99
  107ec64e92a5 21fc65696a24 6c064822f0b7 e841f3525e01 bc9c85974ff5 352face9e3e9 d1dceb35e98e 83badc11680f
  8c17e9cf12f1 3c5e2ea56471 5cfd24e392a9 c4e504cb8915 b15fc9fe7451 1fd1945f2195 e0853443efd8 fc9863e1e2d2
  b6008d5642cf 4863257ac804 c42a789a27d3 df9ce77af565 9cd53d87febb e2d3f93db72f 8ffbaa1ff9d6 7f3f25af7968
  5486d90d0a4a 0b9663bfbdae d8d816eb0414 a4f16b35a116 2d85aaaffed6 1cbae90cfd48 07beb294f08b 4ea6ffd399b2
  cf4b2435f302 a97565bc2d27 8437ffca99de 704b7115c040 bbcdfc660e41 4e67dc92128d f8917063ed97 69d409e016e3
  ed8a5d8a4397 1dcf41d403f7 eb038e52603f bacc58e2d651 458e4be170af ec414df6a940 2f1451123314 14d173ba92cc
  18e25ed57760 0de9dfca8525 e1e76c20624b 189617e2d666 2c06ab5a83cb 1532360f6132 1503dbb40123 c287ea089ab3
  bff5a56bd6b6 2036cab6d98d 785b1be7ad4f 2ef6189fd163 5288703988f6 9c1d2c691884 583680d99bfe 624c07593ec6
  a8d85d7c5805 42d480b57149 9bcb5a828688 708ed79b18f0 c862fbd2f2f0 31671f0cd82c 3e8b16d8c063 109cbd951bba
  045bfb385cad c1a0af1f7d30 4d89df03bfdf c771b8188ff9 429db01c39bb dd07fe086a1f c19b1f6b3ff9 97b1bf4ffe55
  58e493c54fc7 c24c764552cb 706f8a8520cb 9d322935bd52 d0f5dc4fefaf c48355969bb6 1c3985c0b56a 17e1560f2bda
  4f81d892b2d5 864f4e28d2d7 49f9d9d6c263 7e99b52ba65e b688da84a752 2523b91b20b6 ff1ff4634806 21555458339a
  47f889336346 23e5089b40d8 7c7ebc6d9592 7277e94970ba f406b1c8bb50 8a95f1791070 af9fc9028605 ab7fc930e748
  25fbca2ab5a1 a4b234a4d575 1d55047e7473 72886c61591e 02b77c444e06 34a4d3e97dd7 d814d81bc57b 42425b9bda69
  2ff9e532d9bb 066b8b2179e5 e10c2f8d71d8 483eb2d23fc0 5fcebdc98d86 bbbe99b26ca2 c62284c0bfc3 fcc4f0aa362b
  befa878d458d ac2f9607c519 fb37df8cbfa9 7e43cac574e5 4a3f68f4cd53 3d076f1ce522 cd8048868cc8 729eb2464362
  cd57b3cc1ed8 e52425541577 688ad5ae1ac0 2566269bf845 1a4753aca74b afefff2e7e3c 62093b6fccdb f50bd28c09b2
  2db95ae8aa93 0d623c3d1a8c 5d3935338c5b f6136cad3c71 a20701f8d8a6 5ad2e7e93c67 ac5127acaa29 f63c2075895f
  9f7e014a805c e9f4f9c8c032 049827eb91f3 59f482c16fbd e0c5745aaa8c 8fb298d965b9 f92c6c803b15 a5e94e0f0e78
  b6e90c0a3032 9faa436c7874 fe8f6a8a40c9 2b86263fd2fa fb39f984e583 8df72d7619d3 9a8de8d5dd1e 7354d66684e2
  82a4e668a8e5 0a7668b044e6 78538bd02c11 431078c5f482 21bb7f6a51ad ccbd34eff8dd a07d356e17cd 782043c95627
  51413e41d49a 0b60652513d3 b31e8a1b49b2 3dfd1bcb4c1b 8331b1f5b70f 39f22338d92f 3d4a064df420 dae25f0bcebe
  7c15ae855efc b3b912eb109c 2ec96bafeea5 05b5e0ad0e87 d70527c4bb8e 57196421cc44 d286cc36ee39 a23d818b2a81
  dc13d161abdc 44de5f8d5eb5 7e174a6c89a2 9649266a211e a4322bb69e90 9609f8b5fc3c ac55bedcdac9 b62b61166dea
  66b939797e9c 32f9c0e6ae9a 3f6a9a878db0 61e41cc108c2 4ae535914d51 3b0b11d36469 4d1dfba9741a f2dc7436dc06
  8016604c2a27 36e96e93f3d5 881197838d19 83090aaad40c 61591668b35d 236497f730a7 80e37379dd4d ea2971827042
  eb858f32625f fb9edfafbdff 0d868490b2a4 66b3268609f6 35a0fe46173e 7de93e824f11 8b115ea4cca8 9274558faebb
  6e22e08a03b3 5fdba3698dd0 659328503a5c b31e6fd5d780 4221d3614413 d0d86bf1a22c 30d3f16c5ddb 2b2a451504e1
`;
const GEAR_HIGH = new Int32Array(256);
const GEAR_LOW = new Int32Array(256);
GEAR.trim()
  .split(/\s+/)
  .forEach((digits, byte) => {
    GEAR_HIGH[byte] = parseInt(digits.slice(0, 6), 16);
    GEAR_LOW[byte] = parseInt(digits.slice(6), 16);
  });

/** The bits that must be zero at a chunk boundary. More bits are required while the chunk is small. */
const [MASK_SMALL, MASK_LARGE, MASK_LOW] = [0xd90707, 0xd90303, 0x537000];

/**
 * Finds the end of the chunk at `start`. `end` must be the end of the file or `MAX_CHUNK_BYTES` bytes away.
 *
 * @param {Uint8Array} bytes @param {number} start @param {number} end
 */
export function findChunkEnd(bytes, start, end) {
  const size = Math.min(end - start, MAX_CHUNK_BYTES);
  if (size <= MIN_CHUNK_BYTES) return start + size;
  // The hash has 48 bits, in two halves.
  let [high, low] = [0, 0];
  const last = start + size - (size % 2);
  const averageEnd = Math.min(start + AVERAGE_CHUNK_BYTES, last);
  for (let at = start + MIN_CHUNK_BYTES; at < last; at += 1) {
    low = 2 * low + GEAR_LOW[bytes[at]];
    high = (2 * high + GEAR_HIGH[bytes[at]] + (low >>> 24)) & 0xffffff;
    low &= 0xffffff;
    if (!(high & (at < averageEnd ? MASK_SMALL : MASK_LARGE)) && !(low & MASK_LOW)) return at;
  }
  return start + size;
}
