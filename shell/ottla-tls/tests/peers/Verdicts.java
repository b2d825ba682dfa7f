// Part of make.sh. Makes two handshakes on loopback for each case, and prints whether Java accepts the peer as a server
// and as a client.
import java.net.*;
import java.nio.file.*;
import java.security.*;
import java.security.cert.*;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.*;
import java.util.concurrent.*;
import javax.net.ssl.*;

public class Verdicts {
    public static void main(String[] arguments) throws Exception {
        for (String line : Files.readAllLines(Path.of("cases"))) {
            String[] row = line.split("\t");
            boolean asServer = meet(context(row[0], "ca256"), context("cn", row[1]), row[2]);
            boolean asClient = meet(context("cn", row[1]), context(row[0], "ca256"), null);
            System.out.println(line + "\t" + asServer + "\t" + asClient);
        }
    }

    /** With a host the client judges, otherwise the server. */
    static boolean meet(SSLContext server, SSLContext client, String host) throws Exception {
        var loopback = InetAddress.getLoopbackAddress();
        try (var listener = (SSLServerSocket) server.getServerSocketFactory().createServerSocket(0, 1, loopback)) {
            listener.setNeedClientAuth(host == null);
            var serving = CompletableFuture.runAsync(() -> {
                try (var socket = listener.accept()) {
                    socket.setTcpNoDelay(true);
                    socket.getOutputStream().write(1);
                    socket.getInputStream().read();
                } catch (java.io.IOException refused) {
                    // The client sees it too.
                }
            });
            var plain = new Socket(loopback, listener.getLocalPort());
            plain.setTcpNoDelay(true);
            try (var socket = (SSLSocket) client.getSocketFactory().createSocket(plain, host, 1, true)) {
                var parameters = socket.getSSLParameters();
                parameters.setEndpointIdentificationAlgorithm(host == null ? null : "https");
                socket.setSSLParameters(parameters);
                return socket.getInputStream().read() == 1;
            } catch (java.io.IOException refused) {
                return false;
            } finally {
                serving.get(60, TimeUnit.SECONDS);
            }
        }
    }

    static SSLContext context(String names, String trusted) throws Exception {
        var chain = new ArrayList<X509Certificate>();
        for (String name : names.split(",")) chain.add(certificate(name));
        String text = Files.readString(Path.of(names.split(",")[0] + ".key")).replaceAll("-----.*-----", "");
        var key = KeyFactory.getInstance("EC").generatePrivate(new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(text)));
        // Shows its certificate whichever CAs the peer asks for.
        var own = new X509ExtendedKeyManager() {
            public String[] getClientAliases(String type, Principal[] issuers) { return null; }
            public String[] getServerAliases(String type, Principal[] issuers) { return null; }
            public String chooseClientAlias(String[] types, Principal[] issuers, Socket socket) { return "own"; }
            public String chooseServerAlias(String type, Principal[] issuers, Socket socket) { return "own"; }
            public X509Certificate[] getCertificateChain(String alias) { return chain.toArray(X509Certificate[]::new); }
            public PrivateKey getPrivateKey(String alias) { return key; }
        };
        var store = KeyStore.getInstance("JKS");
        store.load(null, null);
        store.setCertificateEntry("trusted", certificate(trusted));
        var trust = TrustManagerFactory.getInstance("PKIX");
        trust.init(store);
        var context = SSLContext.getInstance("TLS");
        context.init(new KeyManager[] {own}, trust.getTrustManagers(), null);
        return context;
    }

    static X509Certificate certificate(String name) throws Exception {
        return (X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(Files.newInputStream(Path.of(name + ".crt")));
    }
}
