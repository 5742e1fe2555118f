"""Client for private folders. All encryption and decryption happens here, never on a node."""
