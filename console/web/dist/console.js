// node_modules/preact/dist/preact.mjs
var n;
var t;
var r;
var i;
var f;
var u;
var o;
var e;
var l;
var c;
var a;
var s;
var h = /* @__PURE__ */ Symbol.for("pv");
var p = {};
var y = [];
var v = /^m(i|n|o|s|text|space)$/;
var w = Array.isArray;
var d = y.slice;
var _ = Object.assign;
function g(n3) {
  n3 && n3.parentNode && n3.remove();
}
function k(n3, t4, r4) {
  var i4, f5, u4, o5 = {}, e4 = arguments.length;
  for (u4 in t4) "key" == u4 ? i4 = t4[u4] : "ref" == u4 && "function" != typeof n3 ? f5 = t4[u4] : o5[u4] = t4[u4];
  return e4 > 2 && (o5.children = e4 > 3 ? d.call(arguments, 2) : r4), m(n3, o5, i4, f5, null);
}
function m(r4, i4, f5, u4, o5) {
  var e4 = { type: r4, props: i4, key: f5, ref: u4, __k: null, __: null, __b: 0, __e: null, __c: null, constructor: h, __v: o5 || ++t, __i: -1, __u: 0 };
  return !o5 && n.vnode && n.vnode(e4), e4;
}
function $(n3) {
  return n3.children;
}
function x(n3, t4) {
  this.props = n3, this.context = t4, this.__g = 0;
}
function S(n3, t4) {
  if (null != t4) {
    for (var r4; t4 < n3.__k.length; t4++) if ((r4 = n3.__k[t4]) && r4.__e) return r4.__e;
    if ("function" != typeof n3.type || n3.props.__P) return null;
  }
  return n3.__ && S(n3.__, n3.__i + 1);
}
function C(t4) {
  (8 & t4.__g || (t4.__g |= 8, i.push(t4), u++)) && f == n.debounceRendering || ((f = n.debounceRendering) || queueMicrotask)(j);
}
function j() {
  try {
    for (var t4, r4, e4, l4, c4, a5, s4, p4 = 1; i.length; ) if (n.__k && n.__k(), i.length > p4 && i.sort(o), t4 = i.shift(), p4 = i.length, t4 && 8 & t4.__g && (c4 = t4.__P) && (l4 = (r4 = t4.__v).__e, a5 = [], s4 = [], (e4 = _({ constructor: h }, r4)).__v = r4.__v + 1, n.vnode && n.vnode(e4), N(c4, e4, r4, t4.__n, c4.namespaceURI, 32 & r4.__u ? [l4] : null, a5, l4 || S(r4), 32 & r4.__u, s4), e4.__v = r4.__v, e4.__.__k[e4.__i] = e4, B(a5, e4, s4), r4.__ = r4.__e = null, e4.__e != l4)) for (; (e4 = e4.__) && e4.__c && !e4.props.__P; ) e4.__e = null, e4.__k.some(function(n3) {
      return n3 && (e4.__e = n3.__e);
    });
  } finally {
    (u = i.length) && (f || queueMicrotask)(j);
  }
}
function L(n3, t4, r4, i4, f5, u4, o5, e4, l4, c4, a5) {
  var s4, h4, v4, d4, _5, g4, k4, b4 = i4.__k || y;
  for (w(t4) || (t4 = [t4]), l4 = H(r4, t4, b4, l4, g4 = t4.length), s4 = 0; s4 < g4; s4++) null != (v4 = r4.__k[s4]) && (h4 = ~v4.__i && b4[v4.__i] || p, v4.__i = s4, k4 = N(n3, v4, h4, f5, u4, o5, e4, l4, c4, a5), d4 = v4.__e, (h4.ref != v4.ref || 8 & h4.__u) && (h4.ref && E(h4.ref, null, v4, h4), v4.ref && a5.push(v4.ref, v4.__c || d4, v4)), _5 = _5 || d4, !(4 & v4.__u) || v4.__v && l4 && l4 == h4.__e && "function" == typeof v4.type ? "function" == typeof v4.type && void 0 !== k4 ? l4 = k4 : d4 && (l4 = d4.nextSibling) : l4 = I(v4, l4, n3, !h4.__v), h4.__ && (h4.__ = h4.__e = null), v4.__u &= -21);
  return r4.__e = _5, l4;
}
function H(n3, t4, r4, i4, f5) {
  var u4, o5, e4, l4, c4, a5, s4, p4, y5, v4 = r4.length, d4 = v4, _5 = 0, g4 = 0, k4 = n3.__k = Array(f5);
  for (u4 = 0; u4 < f5; u4++) null != (o5 = t4[u4]) && "boolean" != typeof o5 && "function" != typeof o5 ? ("object" != typeof o5 || o5.constructor === String ? o5 = k4[u4] = m(null, o5) : w(o5) ? o5 = k4[u4] = m($, { children: o5 }) : o5.constructor === h && o5.__b ? o5 = k4[u4] = m(o5.type, o5.props, o5.key, o5.ref, o5.__v) : k4[u4] = o5, l4 = u4 + _5, o5.__ = n3, o5.__b = n3.__b + 1, e4 = null, ~(c4 = o5.__i = A(o5, r4, l4, d4)) && (d4--, (e4 = r4[c4]) && (e4.__u |= 2)), e4 && e4.__v ? (o5.__u |= 16, c4 == l4 - 1 ? _5-- : c4 == l4 + 1 ? _5++ : c4 != l4 && (c4 > l4 ? _5-- : _5++, g4 = 1)) : (~c4 || (f5 > v4 ? _5-- : f5 < v4 && _5++), "function" != typeof o5.type && (o5.__u |= 4))) : k4[u4] = null;
  if (g4) {
    for (a5 = [], s4 = [], u4 = 0; u4 < f5; u4++) if ((o5 = k4[u4]) && 16 & o5.__u) {
      for (_5 = 0, p4 = a5.length; _5 < p4; ) a5[y5 = _5 + p4 >> 1] < o5.__i ? _5 = y5 + 1 : p4 = y5;
      a5[_5] = o5.__i, s4[u4] = _5 + 1;
    }
    for (_5 = a5.length; u4--; ) s4[u4] && (s4[u4] == _5 ? _5-- : k4[u4].__u |= 4);
  }
  if (d4) for (u4 = 0; u4 < v4; u4++) !(e4 = r4[u4]) || 2 & e4.__u || (e4.__e == i4 && (i4 = S(e4)), F(e4, e4));
  return i4;
}
function I(n3, t4, r4, i4) {
  var f5, u4, o5, e4, l4;
  if ("function" == typeof n3.type) {
    if (n3.props.__P) return t4;
    if (f5 = n3.__k) for (u4 = 0; u4 < f5.length; u4++) (o5 = f5[u4]) && (o5.__ = n3, t4 = I(o5, t4, r4, false));
    return t4;
  }
  for (t4 && !t4.parentNode && (t4 = S(n3)) && !t4.parentNode && (t4 = null), e4 = n3.__e, l4 = t4; l4 && 8 == l4.nodeType; ) l4 = l4.nextSibling;
  for (e4 != l4 && (!i4 && r4.moveBefore && e4.parentNode ? r4.moveBefore(e4, t4) : r4.insertBefore(e4, t4 || null)), t4 = e4; (t4 = t4 && t4.nextSibling) && 8 == t4.nodeType && !t4.data.startsWith("$s"); ) ;
  return t4;
}
function A(n3, t4, r4, i4) {
  var f5, u4 = n3.key, o5 = n3.type, e4 = t4[r4], l4 = e4 && !(2 & e4.__u);
  if (null === e4 && null == u4 || l4 && u4 == e4.key && o5 == e4.type) return r4;
  if (i4 > (l4 ? 1 : 0)) {
    for (f5 = r4 - 1; f5 >= 0; f5--) if ((e4 = t4[f5]) && !(2 & e4.__u) && u4 == e4.key && o5 == e4.type) return f5;
    for (f5 = r4 + 1; f5 < t4.length; f5++) if ((e4 = t4[f5]) && !(2 & e4.__u) && u4 == e4.key && o5 == e4.type) return f5;
  }
  return -1;
}
function O(n3, t4, r4) {
  null == r4 && (r4 = ""), "-" == t4[0] ? n3.setProperty(t4, r4) : n3[t4] = r4;
}
function P(n3, t4, r4, i4, f5) {
  var u4, o5;
  if ("style" == t4) if ("string" == typeof r4) n3.style.cssText = r4;
  else {
    if ("string" == typeof i4 && (n3.style.cssText = i4 = ""), i4) for (t4 in i4) r4 && t4 in r4 || O(n3.style, t4);
    if (r4) for (t4 in r4) i4 && r4[t4] === i4[t4] || O(n3.style, t4, r4[t4]);
  }
  else if ("o" == t4[0] && "n" == t4[1]) "function" != typeof r4 && (r4 = null), (n3.__e || (n3.__e = {}))[t4] = r4, r4 && "function" == typeof i4 || (o5 = a[t4] || (a[t4] = T(t4)), (n3.__a || (n3.__a = {}))[t4] = c, u4 = t4 != (t4 = t4.replace(l, "$1")), (t4 = t4.slice(2))[0] < "a" && (t4 = t4.toLowerCase()), r4 ? n3.addEventListener(t4, o5, u4) : n3.removeEventListener(t4, o5, u4));
  else {
    if ("http://www.w3.org/2000/svg" == f5) t4 = t4.replace(/xlink(H|:h)/, "h").replace(/sName$/, "s");
    else if ("width" != t4 && "height" != t4 && "href" != t4 && "list" != t4 && "form" != t4 && "tabIndex" != t4 && "download" != t4 && "rowSpan" != t4 && "colSpan" != t4 && "role" != t4 && "popover" != t4 && t4 in n3) try {
      return void (n3[t4] = null == r4 ? "" : r4);
    } catch (n4) {
    }
    if ("function" == typeof r4) return;
    null == r4 || false === r4 && "-" != t4[4] ? n3.removeAttribute(t4) : n3.setAttribute(t4, "popover" == t4 && 1 == r4 ? "" : r4);
  }
}
function T(t4) {
  return function(r4) {
    var i4 = this.__e;
    if (i4) {
      if (i4 = i4[t4], null == r4[e]) r4[e] = c++;
      else if (r4[e] < this.__a[t4]) return;
      return i4(n.event ? n.event(r4) : r4);
    }
  };
}
function N(t4, r4, i4, f5, u4, o5, e4, l4, c4, a5) {
  var s4, p4, v4, w4, d4, k4, b4, m5, M, C4, j5, H2, I2, q2, A4, O4, P4, T3, N2 = r4.type;
  if (r4.constructor !== h) return null;
  128 & i4.__u && (c4 = 32 & i4.__u, s4 = i4.__c.__z) && (r4.__u |= c4, p4 = o5 = [], 8 == s4.nodeType ? l4 = V(s4, o5) : o5.push(s4), l4 = o5[0] || l4), (s4 = n.__b) && s4(r4);
  n: if ("function" == typeof N2) {
    v4 = e4.length;
    try {
      if (m5 = r4.props, M = (s4 = N2.prototype) && s4.render, C4 = (s4 = N2.contextType) && f5[s4.__c], j5 = s4 ? C4 ? C4.props.value : s4.__ : f5, (w4 = i4.__c) ? (r4.__c = w4, 2 & w4.__g && (w4.__g |= 1)) : (M ? r4.__c = w4 = new N2(m5, j5) : (r4.__c = w4 = new x(m5, j5), w4.constructor = N2, w4.render = G), C4 && C4.sub(w4), w4.state || (w4.state = {}), w4.__n = f5, w4.__g |= 8, w4.__h = [], w4.__k = []), M && (w4.__s || (w4.__s = w4.state), N2.getDerivedStateFromProps && (w4.__s == w4.state && (w4.__s = _({}, w4.__s)), _(w4.__s, N2.getDerivedStateFromProps(m5, w4.__s)))), d4 = w4.props, k4 = w4.state, w4.__v = r4, i4.__c) {
        if (m5 !== d4 && M && !N2.getDerivedStateFromProps && w4.componentWillReceiveProps && w4.componentWillReceiveProps(m5, j5), r4.__v == i4.__v && !(8 & w4.__g) || !(4 & w4.__g) && w4.shouldComponentUpdate && false === w4.shouldComponentUpdate(m5, w4.__s, j5)) {
          r4.__v != i4.__v && (w4.props = m5, w4.state = w4.__s, w4.__g &= -9), r4.__e = i4.__e, r4.__k = i4.__k, r4.__k.some(function(n3) {
            n3 && (n3.__ = r4);
          }), y.push.apply(w4.__h, w4.__k), w4.__k = [], w4.__h.length && e4.push(w4), l4 = S(i4);
          break n;
        }
        w4.componentWillUpdate && w4.componentWillUpdate(m5, w4.__s, j5), M && w4.componentDidUpdate && w4.__h.push(function() {
          w4.componentDidUpdate(d4, k4, b4);
        });
      } else M && !N2.getDerivedStateFromProps && w4.componentWillMount && w4.componentWillMount(), M && w4.componentDidMount && w4.__h.push(w4.componentDidMount);
      w4.context = j5, w4.props = m5, w4.__P = t4, w4.__g &= -5, H2 = n.__r, I2 = M ? 1 : 25;
      do {
        w4.__g &= -9, H2 && H2(r4), s4 = w4.render(w4.props, w4.state = w4.__s, w4.context);
      } while (8 & w4.__g && --I2);
      M && (y.push.apply(w4.__h, w4.__k), w4.__k = []), w4.state = w4.__s, w4.getChildContext && (f5 = _({}, f5, w4.getChildContext())), M && i4.__c && w4.getSnapshotBeforeUpdate && (b4 = w4.getSnapshotBeforeUpdate(d4, k4)), q2 = s4 && s4.type === $ && null == s4.key ? s4.props.children : s4, m5.__P && (s4 = l4, u4 = (t4 = m5.__P).namespaceURI, c4 = o5 = null, i4.props && i4.props.__P != t4 && (i4.__k.some(function(n3) {
        n3 && F(n3, n3);
      }), i4.__k = null), l4 = i4.__k && S(i4, 0)), l4 = L(t4, q2, r4, i4, f5, u4, o5, e4, l4, c4, a5), m5.__P && (r4.__e = null, l4 = s4), r4.__u &= -161, p4 && p4.some(g), w4.__h.length && e4.push(w4), 1 & w4.__g && (w4.__g &= -4);
    } catch (t5) {
      if (e4.length = v4, r4.__v = null, c4 || o5) if (t5 && t5.then) {
        if (r4.__u |= 128 | c4, o5) {
          for (~(P4 = o5.indexOf(l4 || void 0)) || (P4 = o5.length); (T3 = o5[P4 - 1]) && 8 == T3.nodeType; ) P4--;
          for (; P4 < o5.length; P4++) if (T3 = o5[P4]) if (o5[P4] = null, A4) {
            if (T3 == O4) break;
          } else {
            if (8 != T3.nodeType) break;
            T3.data.startsWith("$s") && (O4 = V(A4 = T3));
          }
        }
        if (!A4) {
          for (; l4 && 8 == l4.nodeType && l4.nextSibling; ) l4 = l4.nextSibling;
          A4 = l4;
        }
        (s4 = V(A4 = r4.__c.__z || (r4.__c.__z = A4))) ? (r4.__e = A4, l4 = s4) : r4.__e = l4, l4 = l4 && l4.nextSibling;
      } else o5 && o5.some(g);
      else r4.__e = i4.__e;
      r4.__k || (r4.__k = i4.__k || []), r4.__k.some(function(n3) {
        n3 && (n3.__ = r4);
      }), t5 && t5.then || z(r4), (s4 = i4.__c) && s4.__v != r4 && ((r4.__c = s4).__v = r4), n.__e(t5, r4, i4);
    }
  } else l4 = r4.__e = D(i4.__e, r4, i4, f5, u4, o5, e4, c4, a5, t4);
  return (s4 = n.diffed) && s4(r4), l4;
}
function V(n3, t4) {
  if (n3 && 8 == n3.nodeType && n3.data.startsWith("$s")) for (var r4 = 1; n3 = n3.nextSibling; ) {
    if (8 == n3.nodeType) {
      if (n3.data.startsWith("$s")) r4++;
      else if (n3.data.startsWith("/$s") && !--r4) return n3;
    }
    t4 && t4.push(n3);
  }
}
function z(n3) {
  n3 && (n3.__c && (n3.__c.__g |= 4), n3.__k && n3.__k.some(z));
}
function B(t4, r4, i4) {
  for (var f5 = 0; f5 < i4.length; ) E(i4[f5++], i4[f5++], i4[f5++]);
  n.__c && n.__c(r4, t4), t4.some(function(r5) {
    try {
      t4 = r5.__h, r5.__h = [], t4.some(function(n3) {
        n3.call(r5);
      });
    } catch (t5) {
      n.__e(t5, r5.__v);
    }
  });
}
function D(t4, r4, i4, f5, u4, o5, e4, l4, c4, a5) {
  var s4, h4, y5, w4, _5, k4, b4, m5, M = i4.props || p, $2 = r4.props, x4 = r4.type;
  if ("svg" == x4 ? u4 = "http://www.w3.org/2000/svg" : "math" == x4 ? u4 = "http://www.w3.org/1998/Math/MathML" : u4 || (u4 = "http://www.w3.org/1999/xhtml"), o5) {
    for (s4 = 0; s4 < o5.length; s4++) if ((_5 = o5[s4]) && (x4 ? _5.localName == x4 : 3 == _5.nodeType)) {
      t4 = _5, o5[s4] = null;
      break;
    }
  }
  if (!t4) {
    if (m5 = a5.ownerDocument || document, !x4) return m5.createTextNode($2);
    t4 = m5.createElementNS(u4, x4, $2.is ? $2 : a5), l4 && (n.__m && n.__m(r4, o5), l4 = false), o5 = null;
  }
  if (x4) {
    if (a5 = "template" == x4 && t4.content || t4, o5 = "textarea" == x4 && null != $2.defaultValue ? null : o5 && d.call(a5.childNodes), !l4 && o5) for (M = {}, s4 = 0; s4 < t4.attributes.length; s4++) M[(_5 = t4.attributes[s4]).name] = _5.value;
    for (s4 in M) _5 = M[s4], "dangerouslySetInnerHTML" == s4 ? y5 = _5 : "children" == s4 || s4 in $2 || "value" == s4 && "defaultValue" in $2 || "checked" == s4 && "defaultChecked" in $2 || P(t4, s4, null, _5, u4);
    for (s4 in $2) _5 = $2[s4], "children" == s4 ? w4 = _5 : "dangerouslySetInnerHTML" == s4 ? h4 = _5 : "value" == s4 ? k4 = _5 : "checked" == s4 ? b4 = _5 : l4 && "function" != typeof _5 || M[s4] === _5 || P(t4, s4, _5, M[s4], u4);
    h4 ? (l4 || y5 && (h4.__html == y5.__html || h4.__html == t4.innerHTML) || (t4.innerHTML = h4.__html), r4.__k = []) : (y5 && (t4.textContent = ""), ("foreignObject" == x4 || "http://www.w3.org/1998/Math/MathML" == u4 && v.test(x4)) && (u4 = "http://www.w3.org/1999/xhtml"), L(a5, w4, r4, i4, f5, u4, o5, e4, o5 ? o5[0] : i4.__k && S(i4, 0), l4, c4), o5 && o5.some(g)), l4 && "textarea" != x4 || (s4 = "value", "progress" == x4 && null == k4 ? t4.removeAttribute(s4) : null == k4 || k4 === t4[s4] && ("progress" != x4 || k4) || P(t4, s4, k4, M[s4], u4), s4 = "checked", null != b4 && b4 != t4[s4] && P(t4, s4, b4, M[s4], u4));
  } else M === $2 || l4 && t4.data == $2 || (t4.data = $2);
  return t4;
}
function E(t4, r4, i4, f5) {
  try {
    "function" == typeof t4 ? r4 ? r4.__x = t4(r4) || 1 : f5 && (f5 = f5.__c || f5.__e) && (r4 = f5.__x) && (f5.__x = null, "function" == typeof r4 ? r4() : t4(null)) : t4.current = r4;
  } catch (t5) {
    n.__e(t5, i4);
  }
}
function F(t4, r4, i4) {
  var f5, u4, o5, e4;
  if (n.unmount && n.unmount(t4), !(f5 = t4.ref) || f5.current && f5.current != t4.__e || E(f5, null, r4, t4), f5 = t4.__c) {
    if (f5.componentWillUnmount) try {
      f5.componentWillUnmount();
    } catch (t5) {
      n.__e(t5, r4);
    }
    f5.__P = f5.__n = null;
  }
  if (f5 = t4.__k) for (e4 = 0; e4 < f5.length; e4++) f5[e4] && F(f5[e4], r4, "function" != typeof t4.type || i4 && !t4.props.__P);
  i4 || ((f5 = t4.__c) && (f5 = f5.__z) && (u4 = V(f5, o5 = [])) && (f5 == t4.__e && o5.some(g), g(u4), g(f5)), g(t4.__e)), t4.__e = t4.__c = t4.__ = null;
}
function G(n3, t4, r4) {
  return this.constructor(n3, r4);
}
function J(t4, r4) {
  var i4, f5, u4, o5;
  n.__ && n.__(t4, r4), 9 == r4.nodeType && (r4 = r4.documentElement), f5 = (i4 = t4 && 32 & t4.__u) ? null : r4.__k, r4.__k = m($, { children: [t4] }), u4 = [], o5 = [], N(r4, r4.__k, f5 || p, p, r4.namespaceURI, f5 ? null : r4.firstChild ? d.call(r4.childNodes) : null, u4, f5 ? f5.__e : r4.firstChild, i4, o5), B(u4, r4.__k, o5), r4.__k.props.children = null;
}
n = { __e: function(n3, t4, r4, i4) {
  for (var f5, o5, e4; t4 = t4.__; ) if ((f5 = t4.__c) && (t4 = f5.__v) && !(1 & f5.__g)) {
    f5.__g |= 4;
    try {
      if ((e4 = (o5 = f5.constructor) && o5.getDerivedStateFromError) && f5.setState(o5.getDerivedStateFromError(n3)), f5.componentDidCatch && (f5.componentDidCatch(n3, i4 || {}), e4 = 1), e4 && 8 & f5.__g) return void (f5.__g |= 2);
    } catch (t5) {
      n3 = t5;
    }
  }
  throw u = 0, n3;
} }, t = 0, r = function(n3) {
  return null != n3 && n3.constructor === h;
}, x.prototype.setState = function(n3, t4) {
  var r4 = this.__s;
  r4 && r4 != this.state || (r4 = this.__s = _({}, this.state)), "function" == typeof n3 && (n3 = n3(_({}, r4), this.props)), n3 && (_(r4, n3), this.__v && (t4 && this.__k.push(t4), C(this)));
}, x.prototype.forceUpdate = function(n3) {
  this.__v && (this.__g |= 4, n3 && this.__h.push(n3), C(this));
}, x.prototype.render = $, i = [], u = 0, o = function(n3, t4) {
  return n3.__v.__b - t4.__v.__b;
}, e = /* @__PURE__ */ Symbol(), l = /(PointerCapture)$|Capture$/i, c = 0, a = {}, s = 0;

// node_modules/preact/hooks/dist/hooks.mjs
var t2;
var r2;
var u2;
var o2 = Object.is;
var i2 = 0;
var f2 = [];
var c2 = [];
var e2 = n;
var a2 = e2.__r;
var v2 = e2.diffed;
var l2 = e2.__c;
var h2 = e2.unmount;
function m2(n3) {
  var u4 = t2++;
  e2.__h && e2.__h(r2, u4, i2 || n3), i2 = 0;
  var o5 = r2.__H || (r2.__H = { __: [], __h: [] });
  return o5.__[u4] || (o5.__[u4] = {});
}
function s2(n3) {
  return i2 = 1, p2(D2, n3);
}
function p2(n3, t4, u4) {
  var i4, f5 = m2(2);
  return f5.t = n3, f5.__c || (f5.__ = [u4 ? u4(t4) : D2(void 0, t4), function(n4) {
    var t5 = (f5.__N || f5.__)[0], r4 = f5.t(t5, n4);
    o2(t5, r4) || (f5.__N = [r4, f5.__[1]], f5.__c.setState({}));
  }], f5.__c = r2, r2.__f || (r2.__f = true, r2.shouldComponentUpdate = (i4 = r2.shouldComponentUpdate, function(n4, t5, r4) {
    var u5 = this.__H;
    if (!u5) return true;
    var f6 = false, c4 = this.props != n4;
    if (u5.__.some(function(n5) {
      n5.__N && (f6 = true, o2(n5.__[0], n5.__N[0]) || (c4 = true));
    }), i4) {
      var e4 = i4.call(this, n4, t5, r4);
      return f6 ? e4 || c4 : e4;
    }
    return !f6 || c4;
  }))), f5.__;
}
function y2(n3, t4) {
  var u4 = m2(3);
  !e2.__s && C2(u4.__H, t4) && (u4.__P = true, u4.__ = n3, u4.u = t4, r2.__H.__h.push(u4));
}
function d2(n3, t4) {
  var u4 = m2(4);
  !e2.__s && C2(u4.__H, t4) && (u4.__P = false, u4.__ = n3, u4.u = t4, r2.__h.push(u4));
}
function _2(n3) {
  return i2 = 5, A2(function() {
    return { current: n3 };
  }, []);
}
function A2(n3, t4) {
  var r4 = m2(7);
  return C2(r4.__H, t4) && (r4.__ = n3(), r4.__H = t4), r4.__;
}
function b(n3) {
  var t4 = m2(10), u4 = s2();
  return t4.__ = n3, r2.componentDidCatch || (r2.componentDidCatch = function(n4, r4) {
    t4.__ && t4.__(n4, r4), u4[1](n4);
  }), [u4[0], function() {
    return u4[1]();
  }];
}
function j2() {
  for (var n3 = m2(11), t4 = r2.__v; !n3.__; ) {
    var u4 = t4.__c || t4, o5 = u4.__m || !t4.__ && (u4.__m = ["P0", 0]);
    o5 && (n3.__ = o5[0] + "-" + o5[1]++), t4 = t4.__;
  }
  return n3.__;
}
function x2(n3) {
  for (var t4, r4 = [], u4 = function() {
    try {
      z2(t4);
    } catch (u5) {
      n3 ? e2.__e(u5, { __: (t4 = t4.__P) && t4.__v }) : (t4.__c = function() {
        throw u5;
      }, r4.push(t4));
    }
  }; t4 = c2.shift(); ) u4();
  c2 = r4;
}
function O2() {
  var n3;
  do {
    for (x2(1); n3 = f2.shift(); ) {
      var t4 = n3.__H;
      if (n3.__P && t4) try {
        t4.__h.some(z2), t4.__h.some(B2), t4.__h = [];
      } catch (r4) {
        t4.__h = [], e2.__e(r4, n3.__v);
      }
    }
  } while (c2.length);
}
e2.__k = x2, e2.__r = function(n3) {
  a2 && a2(n3);
  var u4 = n3.__c, o5 = u4.__H;
  o5 && (r2 == u4 ? u4.__h = [] : (o5.__h.some(z2), o5.__h.some(B2)), o5.__h = [], o5.__.some(function(n4) {
    n4.__N && (n4.__ = n4.__N), n4.u = n4.__N = void 0;
  })), r2 = u4, t2 = 0;
}, e2.diffed = function(n3) {
  v2 && v2(n3);
  var t4 = n3.__c;
  t4 && t4.__H && (t4.__H.__h.length && k2(f2.push(t4)), t4.__H.__.some(function(n4) {
    n4.u && (n4.__H = n4.u);
  })), r2 = null;
}, e2.__c = function(n3, t4) {
  t4.some(function(n4) {
    try {
      n4.__h.some(z2), n4.__h = n4.__h.filter(function(n5) {
        return !n5.__ || B2(n5);
      });
    } catch (t5) {
      n4.__h = [function() {
        throw t5;
      }];
    }
  }), l2 && l2(n3, t4);
}, e2.unmount = function(n3) {
  h2 && h2(n3);
  var t4, r4, u4 = n3.__c;
  u4 && u4.__H && (u4.__H.__.some(function(u5) {
    try {
      if (u5.__P && u5.__c) {
        if (void 0 === r4) {
          for (r4 = n3.__; r4 && (!r4.__c || !r4.__c.__P); ) r4 = r4.__;
          r4 = r4 && r4.__c;
        }
        u5.__P = r4, k2(c2.push(u5));
      } else z2(u5);
    } catch (n4) {
      t4 = n4;
    }
  }), u4.__H = void 0, t4 && e2.__e(t4, u4.__v));
};
var P2 = "function" == typeof requestAnimationFrame;
function g2(n3) {
  var t4 = function() {
    clearTimeout(r4), P2 && cancelAnimationFrame(u4), setTimeout(n3);
  }, r4 = setTimeout(t4, 35), u4 = P2 && requestAnimationFrame(t4);
}
function k2(n3) {
  1 != n3 && u2 == e2.requestAnimationFrame || ((u2 = e2.requestAnimationFrame) || g2)(O2);
}
function z2(n3) {
  var t4 = n3.__c;
  "function" == typeof t4 && (n3.__c = void 0, t4());
}
function B2(n3) {
  n3.__c = n3.__();
}
function C2(n3, t4) {
  return !n3 || n3.length != t4.length || t4.some(function(t5, r4) {
    return !o2(t5, n3[r4]);
  });
}
function D2(n3, t4) {
  return "function" == typeof t4 ? t4(n3) : t4;
}

// node_modules/@preact/signals-core/dist/signals-core.module.js
var i3 = /* @__PURE__ */ Symbol.for("preact-signals");
function t3() {
  if (!(e3 > 1)) {
    var i4, t4 = false;
    !(function() {
      var i5 = c3;
      c3 = void 0;
      while (void 0 !== i5) {
        var t5 = i5.S;
        if (t5.v === i5.v) {
          for (var n4 = t5.t; void 0 !== n4; n4 = n4.x) if (n4.i === i5.i) n4.i = t5.i;
        }
        i5 = i5.o;
      }
    })();
    while (void 0 !== v3) {
      var n3 = v3;
      v3 = void 0;
      h3++;
      while (void 0 !== n3) {
        var r4 = n3.u;
        n3.u = void 0;
        n3.f &= -3;
        if (!(8 & n3.f) && w2(n3)) try {
          n3.c();
        } catch (n4) {
          if (!t4) {
            i4 = n4;
            t4 = true;
          }
        }
        n3 = r4;
      }
    }
    h3 = 0;
    e3--;
    if (t4) throw i4;
  } else e3--;
}
function n2(i4) {
  if (e3 > 0) return i4();
  u3 = ++s3;
  e3++;
  try {
    return i4();
  } finally {
    t3();
  }
}
var r3;
var o3 = void 0;
function f3(i4) {
  var t4 = o3, n3 = r3;
  o3 = void 0;
  r3 = void 0;
  try {
    return i4();
  } finally {
    o3 = t4;
    r3 = n3;
  }
}
var v3 = void 0;
var e3 = 0;
var h3 = 0;
var s3 = 0;
var u3 = 0;
var c3 = void 0;
var a3 = 0;
function d3(i4) {
  if (void 0 !== o3) {
    var t4 = i4.n;
    if (void 0 === t4 || t4.t !== o3) {
      t4 = { i: 0, S: i4, p: o3.s, n: void 0, t: o3, e: void 0, x: void 0, r: t4 };
      if (void 0 !== o3.s) o3.s.n = t4;
      o3.s = t4;
      i4.n = t4;
      if (32 & o3.f) i4.S(t4);
      return t4;
    } else if (-1 === t4.i) {
      t4.i = 0;
      if (void 0 !== t4.n) {
        t4.n.p = t4.p;
        if (void 0 !== t4.p) t4.p.n = t4.n;
        t4.p = o3.s;
        t4.n = void 0;
        o3.s.n = t4;
        o3.s = t4;
      }
      return t4;
    }
  }
}
function l3(i4, t4) {
  this.v = i4;
  this.i = 0;
  this.n = void 0;
  this.t = void 0;
  this.l = 0;
  this.W = null == t4 ? void 0 : t4.watched;
  this.Z = null == t4 ? void 0 : t4.unwatched;
  this.name = null == t4 ? void 0 : t4.name;
}
l3.prototype.brand = i3;
l3.prototype.h = function() {
  return true;
};
l3.prototype.S = function(i4) {
  var t4 = this, n3 = this.t;
  if (n3 !== i4 && void 0 === i4.e) {
    i4.x = n3;
    this.t = i4;
    if (void 0 !== n3) n3.e = i4;
    else f3(function() {
      var i5;
      null == (i5 = t4.W) || i5.call(t4);
    });
  }
};
l3.prototype.U = function(i4) {
  var t4 = this;
  if (void 0 !== this.t) {
    var n3 = i4.e, r4 = i4.x;
    if (void 0 !== n3) {
      n3.x = r4;
      i4.e = void 0;
    }
    if (void 0 !== r4) {
      r4.e = n3;
      i4.x = void 0;
    }
    if (i4 === this.t) {
      this.t = r4;
      if (void 0 === r4) f3(function() {
        var i5;
        null == (i5 = t4.Z) || i5.call(t4);
      });
    }
  }
};
l3.prototype.subscribe = function(i4) {
  var t4 = this;
  return x3(function() {
    var n3 = t4.value;
    f3(function() {
      return i4(n3);
    });
  }, { name: "sub" });
};
l3.prototype.valueOf = function() {
  return this.value;
};
l3.prototype.toString = function() {
  return this.value + "";
};
l3.prototype.toJSON = function() {
  return this.value;
};
l3.prototype.peek = function() {
  var i4 = this;
  return f3(function() {
    return i4.value;
  });
};
Object.defineProperty(l3.prototype, "value", { get: function() {
  var i4 = d3(this);
  if (void 0 !== i4) i4.i = this.i;
  return this.v;
}, set: function(i4) {
  if (i4 !== this.v) {
    if (h3 > 100) throw new Error("Cycle detected");
    !(function(i5) {
      if (0 !== e3 && 0 === h3) {
        if (i5.l !== u3) {
          i5.l = u3;
          c3 = { S: i5, v: i5.v, i: i5.i, o: c3 };
        }
      }
    })(this);
    this.v = i4;
    this.i++;
    a3++;
    e3++;
    try {
      for (var n3 = this.t; void 0 !== n3; n3 = n3.x) n3.t.N();
    } finally {
      t3();
    }
  }
} });
function y3(i4, t4) {
  return new l3(i4, t4);
}
function w2(i4) {
  for (var t4 = i4.s; void 0 !== t4; t4 = t4.n) if (t4.S.i !== t4.i || !t4.S.h() || t4.S.i !== t4.i) return true;
  return false;
}
function b2(i4) {
  for (var t4 = i4.s; void 0 !== t4; t4 = t4.n) {
    var n3 = t4.S.n;
    if (void 0 !== n3) t4.r = n3;
    t4.S.n = t4;
    t4.i = -1;
    if (void 0 === t4.n) {
      i4.s = t4;
      break;
    }
  }
}
function _3(i4) {
  var t4 = i4.s, n3 = void 0;
  while (void 0 !== t4) {
    var r4 = t4.p;
    if (-1 === t4.i) {
      t4.S.U(t4);
      if (void 0 !== r4) r4.n = t4.n;
      if (void 0 !== t4.n) t4.n.p = r4;
    } else n3 = t4;
    t4.S.n = t4.r;
    if (void 0 !== t4.r) t4.r = void 0;
    t4 = r4;
  }
  i4.s = n3;
}
function j3(i4, t4) {
  l3.call(this, void 0, t4);
  this.x = i4;
  this.s = void 0;
  this.g = a3 - 1;
  this.f = 4;
}
j3.prototype = new l3();
j3.prototype.h = function() {
  this.f &= -3;
  if (1 & this.f) return false;
  if (32 == (36 & this.f)) return true;
  this.f &= -5;
  if (this.g === a3) return true;
  this.g = a3;
  this.f |= 1;
  if (this.i > 0 && !w2(this)) {
    this.f &= -2;
    return true;
  }
  var i4 = o3;
  try {
    b2(this);
    o3 = this;
    var t4 = this.x();
    if (16 & this.f || this.v !== t4 || 0 === this.i) {
      this.v = t4;
      this.f &= -17;
      this.i++;
    }
  } catch (i5) {
    this.v = i5;
    this.f |= 16;
    this.i++;
  }
  o3 = i4;
  _3(this);
  this.f &= -2;
  return true;
};
j3.prototype.S = function(i4) {
  if (void 0 === this.t) {
    this.f |= 36;
    for (var t4 = this.s; void 0 !== t4; t4 = t4.n) t4.S.S(t4);
  }
  l3.prototype.S.call(this, i4);
};
j3.prototype.U = function(i4) {
  if (void 0 !== this.t) {
    l3.prototype.U.call(this, i4);
    if (void 0 === this.t) {
      this.f &= -33;
      for (var t4 = this.s; void 0 !== t4; t4 = t4.n) t4.S.U(t4);
    }
  }
};
j3.prototype.N = function() {
  if (!(2 & this.f)) {
    this.f |= 6;
    for (var i4 = this.t; void 0 !== i4; i4 = i4.x) i4.t.N();
  }
};
Object.defineProperty(j3.prototype, "value", { get: function() {
  if (1 & this.f) throw new Error("Cycle detected");
  var i4 = d3(this);
  this.h();
  if (void 0 !== i4) i4.i = this.i;
  if (16 & this.f) throw this.v;
  return this.v;
} });
function p3(i4, t4) {
  return new j3(i4, t4);
}
function O3(i4) {
  var n3 = i4.j;
  i4.j = void 0;
  if ("function" == typeof n3) {
    e3++;
    var r4 = o3;
    o3 = void 0;
    try {
      n3();
    } catch (t4) {
      i4.x = void 0;
      i4.f &= -2;
      i4.f |= 8;
      m3(i4);
      throw t4;
    } finally {
      o3 = r4;
      t3();
    }
  }
}
function m3(i4) {
  for (var t4 = i4.s; void 0 !== t4; t4 = t4.n) t4.S.U(t4);
  i4.s = void 0;
  O3(i4);
}
function g3(i4) {
  if (o3 !== this) throw new Error("Out-of-order effect");
  _3(this);
  o3 = i4;
  this.f &= -2;
  try {
    if (8 & this.f) m3(this);
  } finally {
    t3();
  }
}
function S2(i4, t4) {
  this.x = i4;
  this.j = void 0;
  this.s = void 0;
  this.u = void 0;
  this.f = 32;
  this.name = null == t4 ? void 0 : t4.name;
  if (r3) r3.push(this);
}
S2.prototype.c = function() {
  var i4 = this.S();
  try {
    if (8 & this.f) return;
    if (void 0 === this.x) return;
    var t4 = this.x();
    if ("function" == typeof t4) this.j = t4;
  } finally {
    i4();
  }
};
S2.prototype.S = function() {
  if (1 & this.f) throw new Error("Cycle detected");
  this.f |= 1;
  this.f &= -9;
  O3(this);
  b2(this);
  e3++;
  var i4 = o3;
  o3 = this;
  return g3.bind(this, i4);
};
S2.prototype.N = function() {
  if (!(2 & this.f)) {
    this.f |= 2;
    this.u = v3;
    v3 = this;
  }
};
S2.prototype.d = function() {
  this.x = void 0;
  this.f |= 8;
  if (!(1 & this.f)) m3(this);
};
S2.prototype.dispose = function() {
  this.d();
};
function x3(i4, t4) {
  var n3 = new S2(i4, t4);
  try {
    n3.c();
  } catch (i5) {
    n3.d();
    throw i5;
  }
  var r4 = n3.d.bind(n3);
  r4[Symbol.dispose] = r4;
  return r4;
}

// node_modules/@preact/signals/dist/signals.module.js
var m4;
var y4;
var _4;
var b3 = "undefined" != typeof window && !!window.__PREACT_SIGNALS_DEVTOOLS__;
var w3 = [];
x3(function() {
  m4 = this.N;
})();
function k3(n3, i4) {
  n[n3] = i4.bind(null, n[n3] || function() {
  });
}
function A3(n3) {
  if (_4) {
    var i4 = _4;
    _4 = void 0;
    i4();
  }
  _4 = n3 && n3.S();
}
function q(n3) {
  var i4 = this, r4 = n3.data, t4 = useSignal(r4);
  t4.name = "ReactiveDom";
  t4.value = r4;
  var e4 = A2(function() {
    var n4 = i4, r5 = i4.__v;
    while (r5 = r5.__) if (r5.__c) {
      r5.__c.__$f |= 4;
      break;
    }
    var f5 = p3(function() {
      var n5 = t4.value.value;
      return 0 === n5 ? 0 : true === n5 ? "" : n5 || "";
    }), e5 = p3(function() {
      return !Array.isArray(f5.value) && !r(f5.value);
    }), u5 = x3(function() {
      this.N = C3;
      if (e5.value) {
        var i5 = f5.value;
        if (n4.__v && n4.__v.__e && 3 === n4.__v.__e.nodeType) n4.__v.__e.data = i5;
      }
    }), a6 = i4.__$u.d;
    i4.__$u.d = function() {
      u5();
      a6.call(this);
    };
    return [e5, f5];
  }, []), u4 = e4[0], a5 = e4[1];
  return u4.value ? a5.peek() : a5.value;
}
q.displayName = "ReactiveTextNode";
Object.defineProperties(l3.prototype, { constructor: { configurable: true, value: k($, null).constructor }, type: { configurable: true, value: q }, props: { configurable: true, get: function() {
  var n3 = this;
  return { data: { get value() {
    return n3.value;
  } } };
} }, __b: { configurable: true, value: 1 } });
k3("__b", function(n3, i4) {
  A3();
  y4 = void 0;
  if ("string" == typeof i4.type) {
    var r4, t4 = i4.props;
    for (var o5 in t4) if ("children" !== o5) {
      var f5 = t4[o5];
      if (f5 instanceof l3) {
        if (!r4) i4.__np = r4 = {};
        r4[o5] = f5;
        t4[o5] = f5.peek();
      }
    }
  }
  n3(i4);
});
k3("__r", function(n3, r4) {
  n3(r4);
  if (r4.type !== $) {
    A3();
    var t4, o5 = r4.__c;
    if (o5) {
      o5.__$f &= -2;
      if (void 0 === (t4 = o5.__$u)) o5.__$u = t4 = (function(n4, i4) {
        var r5;
        x3(function() {
          r5 = this;
        }, { name: i4 });
        r5.c = n4;
        return r5;
      })(/* @__PURE__ */ (function(n4) {
        return function() {
          var i4;
          if (b3) null == (i4 = this.y) || i4.call(this);
          n4.__$f |= 1;
          n4.setState({});
        };
      })(o5), "function" == typeof r4.type ? r4.type.displayName || r4.type.name : "");
    }
    y4 = o5;
    A3(t4);
  }
});
k3("__e", function(n3, i4, r4, t4) {
  A3();
  y4 = void 0;
  n3(i4, r4, t4);
});
k3("diffed", function(n3, i4) {
  A3();
  y4 = void 0;
  var r4;
  if ("string" == typeof i4.type && (r4 = i4.__e)) {
    var t4 = i4.__np, o5 = i4.props, f5 = r4.U;
    if (f5) for (var e4 in f5) {
      var u4 = f5[e4];
      if (!(void 0 === u4 || t4 && e4 in t4)) {
        u4.d();
        f5[e4] = void 0;
      }
    }
    if (t4) {
      if (!f5) {
        f5 = {};
        r4.U = f5;
      }
      for (var a5 in t4) {
        var c4 = f5[a5], v4 = t4[a5];
        if (void 0 === c4) {
          c4 = S3(r4, a5, v4, o5);
          f5[a5] = c4;
        } else c4.o(v4, o5);
      }
    }
  }
  n3(i4);
});
function S3(n3, i4, r4, t4) {
  var o5 = i4 in n3 && void 0 === n3.ownerSVGElement, f5 = y3(r4);
  return { o: function(n4, i5) {
    f5.value = n4;
    t4 = i5;
  }, d: x3(function() {
    this.N = C3;
    var r5 = f5.value.value;
    if (t4[i4] !== r5) {
      t4[i4] = r5;
      if (o5) n3[i4] = r5;
      else if (null != r5 && (false !== r5 || "-" === i4[4])) n3.setAttribute(i4, r5);
      else n3.removeAttribute(i4);
    }
  }) };
}
k3("unmount", function(n3, i4) {
  if ("string" == typeof i4.type) {
    var r4 = i4.__e;
    if (r4) {
      var t4 = r4.U;
      if (t4) {
        r4.U = void 0;
        for (var o5 in t4) {
          var f5 = t4[o5];
          if (f5) f5.d();
        }
      }
    }
    var e4 = i4.__np;
    if (e4) {
      var u4 = i4.props;
      for (var a5 in e4) u4[a5] = e4[a5];
    }
    i4.__np = void 0;
  } else {
    var c4 = i4.__c;
    if (c4) {
      c4.__$f |= 8;
      var v4 = c4.__$u;
      if (v4) {
        c4.__$u = void 0;
        v4.d();
      }
      var s4 = c4.__$m;
      if (s4) {
        c4.__$m = void 0;
        var l4;
        while (l4 = s4.pop()) if (l4[Symbol.dispose]) l4[Symbol.dispose]();
      }
    }
  }
  n3(i4);
});
k3("__k", function(n3) {
  return f3(n3);
});
k3("__h", function(n3, i4, r4, t4) {
  if (t4 < 3) i4.__$f |= 2;
  n3(i4, r4, t4);
});
x.prototype.shouldComponentUpdate = function(n3, i4) {
  if (this.__R) return true;
  var r4 = this.__$u, t4 = r4 && void 0 !== r4.s;
  for (var o5 in i4) return true;
  if (this.__f || "boolean" == typeof this.u && true === this.u) {
    var f5 = 2 & this.__$f;
    if (!(t4 || f5 || 4 & this.__$f)) return true;
    if (1 & this.__$f) return true;
  } else {
    if (!(t4 || 4 & this.__$f)) return true;
    if (3 & this.__$f) return true;
  }
  for (var e4 in n3) if ("__source" !== e4 && n3[e4] !== this.props[e4]) return true;
  for (var u4 in this.props) if (!(u4 in n3)) return true;
  return false;
};
function useSignal(n3, i4) {
  return A2(function() {
    return y3(n3, i4);
  }, []);
}
var F2 = function(n3) {
  queueMicrotask(function() {
    queueMicrotask(n3);
  });
};
function j4() {
  n2(function() {
    var n3;
    while (n3 = w3.shift()) m4.call(n3);
  });
}
function C3() {
  if (1 === w3.push(this)) (n.requestAnimationFrame || F2)(j4);
}

// src/address.ts
function decoded(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}
function parseAddress(fragment) {
  const [path = "", ...query] = fragment.replace(/^#/, "").split("?");
  return {
    path: path.split("/").filter(Boolean).map(decoded),
    query: Object.fromEntries(new URLSearchParams(query.join("?")))
  };
}
function queryString(query) {
  const pairs = Object.entries(query).filter(([, value]) => value !== void 0 && value !== "");
  const text = new URLSearchParams(pairs.map(([name, value]) => [name, String(value)])).toString();
  return text === "" ? "" : `?${text}`;
}
function formatAddress(path, query) {
  return `#/${path.map(encodeURIComponent).join("/")}${queryString(query)}`;
}

// src/storage.ts
function scoped(name) {
  return `codeco:${location.pathname}:${name}`;
}
function stored(name) {
  const key = scoped(name);
  const value = y3(void 0);
  try {
    value.value = localStorage.getItem(key) ?? void 0;
  } catch {
    return value;
  }
  value.subscribe(
    (text) => text === void 0 ? localStorage.removeItem(key) : localStorage.setItem(key, text)
  );
  addEventListener("storage", (event) => {
    if (event.key === key) value.value = localStorage.getItem(key) ?? void 0;
  });
  return value;
}

// src/api/client.ts
var DEADLINE_MS = 45e3;
var sessionKey = stored("key");
var signInFailure = y3(void 0);
var Failure = class extends Error {
  constructor(status, body) {
    super(body.message);
    this.status = status;
    this.body = body;
  }
  status;
  body;
};
function asFailure(error) {
  if (error instanceof Failure) return error;
  const isLate = error instanceof DOMException && error.name === "TimeoutError";
  return new Failure(void 0, {
    code: "unreachable",
    message: isLate ? "the console did not answer in time" : "the console cannot be reached",
    next: "check that `codeco console` or `codeco dev` still runs"
  });
}
async function failureOf(response) {
  const body = await response.json().catch(() => null);
  const message = body?.message ?? `the console answered with status ${response.status}`;
  return new Failure(response.status, { ...body, code: body?.code ?? "strange-answer", message });
}
async function send(path, options = {}) {
  const key = sessionKey.peek();
  const headers = new Headers(options.headers);
  if (key !== void 0) headers.set("x-codeco-key", key);
  const stop = options.signal ?? AbortSignal.timeout(DEADLINE_MS);
  const response = await fetch(path, { ...options, headers, signal: stop }).catch((error) => {
    throw asFailure(error);
  });
  if (response.ok) return response;
  const failure = await failureOf(response);
  if (response.status === 401 && !path.startsWith("console/session") && key === sessionKey.peek()) {
    signInFailure.value = failure;
    sessionKey.value = void 0;
  }
  throw failure;
}
function withDeadline(signal) {
  if (signal.aborted) return signal;
  const controller = new AbortController();
  const deadline = AbortSignal.timeout(DEADLINE_MS);
  for (const source of [signal, deadline]) {
    source.addEventListener("abort", () => controller.abort(source.reason), { signal: controller.signal });
  }
  return controller.signal;
}
async function post(path, body) {
  const headers = { "content-type": "application/json" };
  const response = await send(path, { method: "POST", headers, body: JSON.stringify(body) });
  return response.json();
}
function api(route2, parameters) {
  const rest = new Map(Object.entries(parameters));
  const path = route2.replace(/\{(\w+)\}/g, (_5, name) => {
    const value = rest.get(name);
    rest.delete(name);
    return encodeURIComponent(value ?? "");
  });
  return `api/v1${path}${queryString(Object.fromEntries(rest))}`;
}
async function read(path, signal) {
  const response = await send(path, { signal: signal && withDeadline(signal) });
  return response.json();
}

// src/live/clock.ts
var offsetMs = 0;
function memberTime() {
  return Date.now() + offsetMs;
}
var now = y3(memberTime());
function noteMemberTime(at) {
  offsetMs = at - Date.now();
}
function tick() {
  if (!document.hidden) now.value = memberTime();
}
setInterval(tick, 1e3);
document.addEventListener("visibilitychange", tick);
function pause(ms, signal) {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, ms);
    signal.addEventListener("abort", end);
  });
}

// src/live/eventStream.ts
var EVENT_LENGTH_MAX = 16 << 20;
var EventParser = class {
  line = "";
  data = [];
  dataLength = 0;
  /** Takes the next piece of the stream, and returns the data of the events that it completes. */
  push(piece) {
    const parts = piece.split("\n");
    const unfinished = parts.pop() ?? "";
    const events = [];
    for (const part of parts) {
      const line = (this.line + part).replace(/\r$/, "");
      this.line = "";
      if (line.startsWith("data:")) {
        this.data.push(line.slice("data:".length).replace(/^ /, ""));
        this.dataLength += line.length;
      } else if (line === "" && this.data.length > 0) {
        events.push(this.data.join("\n"));
        this.data = [];
        this.dataLength = 0;
      }
    }
    this.line += unfinished;
    if (this.line.length + this.dataLength > EVENT_LENGTH_MAX) throw new RangeError("an event is too long");
    return events;
  }
};

// src/live/stream.ts
var SILENCE_MAX_MS = 12e3;
var RETRY_FIRST_MS = 200;
var RETRY_MAX_MS = 3e3;
async function readStream(after, tell, stop) {
  const connection = new AbortController();
  const close = () => connection.abort(new DOMException("silent", "TimeoutError"));
  stop.addEventListener("abort", close, { signal: connection.signal });
  let watchdog = setTimeout(close, SILENCE_MAX_MS);
  try {
    const response = await send(api("/watch", { after }), { signal: connection.signal });
    const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
    const parser = new EventParser();
    for (let piece = await reader?.read(); piece?.value !== void 0; piece = await reader?.read()) {
      clearTimeout(watchdog);
      watchdog = setTimeout(close, SILENCE_MAX_MS);
      for (const data of parser.push(piece.value)) tell({ kind: "update", update: JSON.parse(data) });
    }
  } finally {
    clearTimeout(watchdog);
    connection.abort();
  }
}
async function keepReading(listener, tell, stop) {
  let retryMs = RETRY_FIRST_MS;
  const tellAndRecover = (news) => {
    retryMs = RETRY_FIRST_MS;
    tell(news);
  };
  while (!stop.aborted) {
    try {
      await readStream(await listener.cursor(), tellAndRecover, stop);
    } catch (error) {
      if (stop.aborted) return;
      tell({ kind: "trouble", message: asFailure(error).message });
    }
    await pause(retryMs, stop);
    retryMs = Math.min(2 * retryMs, RETRY_MAX_MS);
  }
}
function follow(listener, stop) {
  if (navigator.locks === void 0) {
    void keepReading(listener, listener.hear, stop);
    return;
  }
  const tabs = new BroadcastChannel(scoped("stream"));
  tabs.onmessage = (event) => listener.hear(event.data);
  stop.addEventListener("abort", () => tabs.close());
  const tell = (news) => {
    listener.hear(news);
    tabs.postMessage(news);
  };
  navigator.locks.request(scoped("stream"), { signal: stop }, () => keepReading(listener, tell, stop)).catch((error) => {
    if (!stop.aborted) throw error;
  });
}

// src/live/update.ts
var LATEST_CHANGES = 20;
function withCells(cells, changed, gone) {
  if (changed.length === 0 && gone.length === 0) return cells;
  const byName = new Map([...cells, ...changed].map((cell) => [cell.name, cell]));
  for (const name of gone) byName.delete(name);
  return [...byName.values()].sort((a5, b4) => a5.name < b4.name ? -1 : 1);
}
function applyUpdate(summary2, update) {
  if (update.summary != null) return update.summary;
  if (summary2 === void 0) return void 0;
  if (update.from !== summary2.cursor) return update.cursor === summary2.cursor ? summary2 : void 0;
  const changes = (update.changes ?? []).filter(({ subject }) => subject.kind !== "Replica");
  return {
    ...summary2,
    at: update.at,
    cursor: update.cursor,
    counts: update.counts ?? summary2.counts,
    attention: update.attention ?? summary2.attention,
    warnings: update.warnings ?? summary2.warnings,
    historySince: update.historySince ?? summary2.historySince,
    changes: [...changes, ...summary2.changes].slice(0, LATEST_CHANGES),
    clusters: withCells(summary2.clusters, update.clusters ?? [], update.clustersGone ?? [])
  };
}

// src/live/fleet.ts
var WAITING_MAX = 64;
var DRAW_GAP_MS = 700;
var summary = y3(void 0);
var confirmedAt = y3(void 0);
var trouble = y3(void 0);
var isStale = p3(
  () => trouble.value !== void 0 || now.value - (confirmedAt.value ?? now.value) > SILENCE_MAX_MS
);
var subscribers = /* @__PURE__ */ new Set();
function subscribe(subscriber) {
  subscribers.add(subscriber);
  return () => subscribers.delete(subscriber);
}
function announce(changes) {
  for (const subscriber of subscribers) subscriber(changes);
}
function watchFleet(stop) {
  let latest;
  let unannounced = [];
  let loading;
  let waiting = [];
  let drawing;
  let restsUntil = 0;
  function draw() {
    drawing = void 0;
    restsUntil = performance.now() + DRAW_GAP_MS;
    const changes = unannounced;
    unannounced = [];
    n2(() => {
      summary.value = latest;
      announce(changes);
    });
  }
  function confirm(next, at, changes) {
    noteMemberTime(at);
    const hasNews = next.cursor !== latest?.cursor || changes === "anything";
    latest = next;
    unannounced = changes === "anything" || unannounced === "anything" ? "anything" : [...changes, ...unannounced];
    n2(() => {
      confirmedAt.value = memberTime();
      trouble.value = void 0;
    });
    if (!hasNews || drawing !== void 0) return;
    const delayMs = restsUntil - performance.now();
    if (delayMs > 0) drawing = setTimeout(draw, delayMs);
    else draw();
  }
  async function load() {
    try {
      const loaded = await read(api("/summary", {}), stop);
      const caughtUp = waiting.reduce((state, update) => applyUpdate(state, update) ?? state, loaded);
      confirm(caughtUp, loaded.at, latest === void 0 ? [] : "anything");
    } catch (error) {
      if (!stop.aborted) trouble.value = asFailure(error).message;
    }
    waiting = [];
    loading = void 0;
  }
  function hear(news) {
    if (news.kind === "trouble") {
      trouble.value = news.message;
      return;
    }
    const { update } = news;
    const next = loading === void 0 ? applyUpdate(latest, update) : void 0;
    if (next === void 0) {
      waiting = [...waiting, update].slice(-WAITING_MAX);
      loading ??= load();
      return;
    }
    confirm(next, update.at, update.summary == null ? update.changes ?? [] : "anything");
  }
  async function cursor() {
    await loading;
    return latest?.cursor;
  }
  stop.addEventListener("abort", () => {
    clearTimeout(drawing);
    summary.value = void 0;
    trouble.value = void 0;
  });
  loading = load();
  follow({ cursor, hear }, stop);
}

// src/router.ts
var address = y3(parseAddress(location.hash));
addEventListener("hashchange", () => {
  address.value = parseAddress(location.hash);
});
var moment = p3(() => {
  const at = Number(address.value.query.at);
  return Number.isSafeInteger(at) && at > 0 ? at : void 0;
});
function link(path, query = {}) {
  return formatAddress(path, { at: moment.value, ...query });
}
function linkHere(changes) {
  return formatAddress(address.value.path, { ...address.value.query, ...changes });
}
function replaceAddress(fragment) {
  history.replaceState(null, "", fragment);
  address.value = parseAddress(fragment);
}
function setQuery(changes) {
  replaceAddress(linkHere(changes));
}
var clusterLink = (cluster) => link(["clusters", cluster]);
var nodeLink = (cluster, node) => link(["clusters", cluster, node]);
var actorsLink = (member, actor) => link(["actors", ...member.split("/")], { actor });
function appLink(namespace, app, tab, query) {
  return link(["apps", namespace, app, ...tab === void 0 ? [] : [tab]], query);
}
function placementLink({ namespace, app, service, index }) {
  return link(["apps", namespace, app, "why", service, index]);
}
function memberLink(member) {
  const [cluster, node] = member.split("/");
  return cluster !== void 0 && node !== void 0 ? nodeLink(cluster, node) : actorsLink(member);
}
function subjectLink({ namespace, app, cluster, node }) {
  if (namespace != null && app != null) return appLink(namespace, app);
  if (cluster != null) return node == null ? clusterLink(cluster) : nodeLink(cluster, node);
  return void 0;
}
function subjectName({ namespace, app, cluster, node }) {
  if (app != null) return appName(namespace ?? "default", app);
  return [cluster, node].filter(Boolean).join("/") || "hub";
}
function appName(namespace, app) {
  return namespace === "default" ? app : `${namespace}/${app}`;
}

// src/api/actions.ts
var ROLE_NEEDED = {
  cordon: "admin",
  uncordon: "admin",
  drain: "admin",
  scale: "operator",
  restart: "operator",
  run: "operator",
  rollback: "operator",
  restartActor: "operator",
  panic: "admin",
  fault: "admin"
};
var previewAction = (action) => post("console/actions/preview", action);
var runAction = (action) => post("console/actions/run", action);

// src/live/resource.ts
var RELOAD_GAP_MS = 400;
var RETRY_MS = 3e3;
var anyChange = () => true;
function isPassing(failure) {
  return failure.status === void 0 || failure.status >= 500;
}
function useResource(path, renewal = {}) {
  const [state, setState] = s2({});
  const latest = _2(renewal);
  latest.current = renewal;
  const reload = _2(() => {
  });
  y2(() => {
    if (path === void 0) {
      setState({});
      return void 0;
    }
    const stop = new AbortController();
    let timer;
    let isLoading = false;
    let isOutdated = false;
    let restsUntil = 0;
    function loadIn(delayMs) {
      clearTimeout(timer);
      timer = setTimeout(() => document.hidden ? outdate() : load(), delayMs);
    }
    function outdate() {
      isOutdated = true;
      if (!isLoading && !document.hidden) loadIn(restsUntil - performance.now());
    }
    async function load() {
      isLoading = true;
      isOutdated = false;
      const began = performance.now();
      let nextMs = latest.current.everyMs;
      try {
        const data = await read(path ?? "", stop.signal);
        if (stop.signal.aborted) return;
        setState({ data, path, loadedAt: memberTime() });
      } catch (error) {
        if (stop.signal.aborted) return;
        const failure = asFailure(error);
        setState((old) => old.path === path ? { ...old, failure } : { path, failure });
        if (isPassing(failure)) nextMs = RETRY_MS;
      }
      isLoading = false;
      const ended = performance.now();
      restsUntil = ended + Math.max(RELOAD_GAP_MS, ended - began);
      if (isOutdated) outdate();
      else if (nextMs !== void 0) loadIn(nextMs);
    }
    const unsubscribe = subscribe((changes) => {
      const { after } = latest.current;
      if (after !== void 0 && (changes === "anything" || changes.some(after))) outdate();
    });
    document.addEventListener("visibilitychange", () => isOutdated && outdate(), { signal: stop.signal });
    reload.current = outdate;
    void load();
    return () => {
      stop.abort();
      clearTimeout(timer);
      unsubscribe();
    };
  }, [path]);
  return { ...state, isBusy: path !== void 0 && state.path !== path, reload: () => reload.current() };
}
function useSettled(value, delayMs = 150) {
  const [settled, setSettled] = s2(value);
  y2(() => {
    const timer = setTimeout(() => setSettled(value), delayMs);
    return () => clearTimeout(timer);
  }, [value, delayMs]);
  return settled;
}

// src/shell/session.ts
var ROLES = ["viewer", "operator", "admin"];
var RETRY_MS2 = 2e3;
var consoleInfo = y3(void 0);
var person = y3(void 0);
var isStarting = y3(true);
function hasRole(needed) {
  return person.value !== void 0 && ROLES.indexOf(person.value.role) >= ROLES.indexOf(needed);
}
function isConfined() {
  return (person.value?.namespaces.length ?? 0) > 0;
}
async function signIn(credential) {
  try {
    const { key } = await post("console/session", credential);
    signInFailure.value = void 0;
    sessionKey.value = key;
  } catch (error) {
    signInFailure.value = asFailure(error);
  }
}
async function signOut() {
  await send("console/session", { method: "DELETE" }).catch(() => void 0);
  signInFailure.value = void 0;
  sessionKey.value = void 0;
}
async function tradeCodeOfLink() {
  const code = /^#code=([^&]*)/.exec(location.hash)?.[1];
  if (code === void 0) return;
  replaceAddress("#/");
  await signIn({ code });
}
async function identify(stop) {
  while (!stop.aborted) {
    try {
      person.value = await read(api("/whoami", {}), stop);
      signInFailure.value = void 0;
      return;
    } catch (error) {
      if (!stop.aborted) signInFailure.value = asFailure(error);
    }
    await pause(RETRY_MS2, stop);
  }
}
async function beginSession() {
  const info = send("console/info").then((response) => response.json());
  info.then(
    (value) => {
      consoleInfo.value = value;
    },
    (error) => {
      signInFailure.value = asFailure(error);
    }
  );
  await tradeCodeOfLink();
  addEventListener("hashchange", tradeCodeOfLink);
  isStarting.value = false;
  x3(() => {
    person.value = void 0;
    if (sessionKey.value === void 0) return void 0;
    const stop = new AbortController();
    void identify(stop.signal);
    watchFleet(stop.signal);
    const unsubscribe = subscribe((changes) => changes === "anything" && void identify(stop.signal));
    return () => {
      stop.abort();
      unsubscribe();
    };
  });
}

// node_modules/preact/jsx-runtime/dist/jsxRuntime.mjs
var f4 = /* @__PURE__ */ Symbol.for("pv");
var o4 = 0;
function a4(t4, e4, n3, u4, a5, i4) {
  e4 || (e4 = {});
  var c4, l4, p4 = e4;
  if ("ref" in p4 && "function" != typeof t4) for (l4 in p4 = {}, e4) "ref" == l4 ? c4 = e4[l4] : p4[l4] = e4[l4];
  var s4 = { type: t4, props: p4, key: n3, ref: c4, __k: null, __: null, __b: 0, __e: null, __c: null, constructor: f4, __v: --o4, __i: -1, __u: 0 };
  return (a5 || i4) && (s4.__source = a5, s4.__self = i4), n.vnode && n.vnode(s4), s4;
}

// src/ui/Dialog.tsx
function Dialog({ title, onClose, children }) {
  const dialog2 = _2(null);
  const titleId = j2();
  d2(() => {
    const element = dialog2.current;
    element?.showModal();
    return () => element?.close();
  }, []);
  return /* @__PURE__ */ a4("dialog", { ref: dialog2, "aria-labelledby": titleId, onCancel: onClose, children: [
    /* @__PURE__ */ a4("h2", { id: titleId, children: title }),
    children
  ] });
}

// src/format.ts
var UNKNOWN = "unknown";
var WHOLE = new Intl.NumberFormat("en");
var SHORT = new Intl.NumberFormat("en", { maximumSignificantDigits: 3, signDisplay: "negative" });
var TIME_OF_DAY = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
var DAY = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });
var FULL_TIME = new Intl.DateTimeFormat("en-GB", { dateStyle: "full", timeStyle: "long" });
var SECOND_MS = 1e3;
var MINUTE_MS = 60 * SECOND_MS;
var HOUR_MS = 60 * MINUTE_MS;
var DAY_MS = 24 * HOUR_MS;
function whole(value) {
  return WHOLE.format(value);
}
function short(value) {
  return SHORT.format(value);
}
function counted(count, noun, plural = `${noun}s`) {
  return `${whole(count)} ${count === 1 ? noun : plural}`;
}
function scaled(value, step, units) {
  if (value == null) return UNKNOWN;
  let amount2 = value;
  let index = 0;
  while (amount2 >= 999.5 && index < units.length - 1) {
    amount2 /= step;
    index += 1;
  }
  return `${short(amount2)} ${units[index]}`;
}
var bytes = (value) => scaled(value, 1024, ["B", "KiB", "MiB", "GiB", "TiB", "PiB"]);
var bitRate = (value) => scaled(value, 1e3, ["bit/s", "kbit/s", "Mbit/s", "Gbit/s"]);
var micros = (value) => scaled(value, 1e3, ["\xB5s", "ms", "s"]);
var carbon = (micrograms) => scaled(micrograms, 1e3, ["\xB5g", "mg", "g", "kg", "t"]);
function energy(microjoules) {
  return scaled(microjoules == null ? void 0 : microjoules / 36e5, 1e3, ["mWh", "Wh", "kWh", "MWh"]);
}
function cores(millicores) {
  if (millicores == null) return UNKNOWN;
  return `${short(millicores / 1e3)} ${millicores === 1e3 ? "core" : "cores"}`;
}
function percent(share) {
  return share == null ? UNKNOWN : `${Math.round(share * 100)} %`;
}
function span(ms) {
  if (ms < SECOND_MS) return `${Math.max(0, Math.round(ms))} ms`;
  if (ms < 10 * SECOND_MS) return `${short(Math.round(ms / 100) / 10)} s`;
  if (ms < 2 * MINUTE_MS) return `${Math.floor(ms / SECOND_MS)} s`;
  if (ms < 2 * HOUR_MS) return `${Math.floor(ms / MINUTE_MS)} min`;
  if (ms < 2 * DAY_MS) return `${Math.floor(ms / HOUR_MS)} h`;
  return `${Math.floor(ms / DAY_MS)} days`;
}
function ago(at, now2) {
  const seconds = Math.trunc((now2 - at) / SECOND_MS);
  if (Math.abs(seconds) < 2) return "just now";
  return seconds > 0 ? `${span(seconds * SECOND_MS)} ago` : `in ${span(-seconds * SECOND_MS)}`;
}
function isDate(at) {
  return !Number.isNaN(new Date(at).getTime());
}
function clockTime(at, now2) {
  if (!isDate(at)) return UNKNOWN;
  const isToday = new Date(at).toDateString() === new Date(now2).toDateString();
  return isToday ? TIME_OF_DAY.format(at) : `${DAY.format(at)} ${TIME_OF_DAY.format(at)}`;
}
function fullTime(at) {
  return isDate(at) ? FULL_TIME.format(at) : UNKNOWN;
}
var LABELS = /* @__PURE__ */ new Map([
  ["Well", "healthy"],
  ["Changing", "progressing"],
  ["Short", "degraded"],
  ["Silent", "unreachable"]
]);
function words(name) {
  return LABELS.get(name) ?? name.replace(/([a-z])([A-Z])/g, "$1 $2").toLowerCase();
}
function capitalised(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

// src/ui/Status.tsx
var SHAPES = {
  well: { body: "M8 1a7 7 0 1 0 0 14A7 7 0 0 0 8 1", mark: "m5 8.2 2.1 2.1L11 6" },
  idle: { body: "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2" },
  changing: { body: "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2", mark: "M8 4.5a3.5 3.5 0 0 1 0 7z" },
  warning: { body: "M8 1.5 15 14H1z", mark: "M8 6v3.6M8 11.9v.1" },
  failed: { body: "M5.2 1h5.6L15 5.2v5.6L10.8 15H5.2L1 10.8V5.2z", mark: "m5.6 5.6 4.8 4.8m0-4.8-4.8 4.8" },
  silent: { body: "M2 2h12v12H2z", mark: "M2 8l6-6M2 14 14 2M8 14l6-6" },
  unknown: { body: "M2 2h12v12H2z", mark: "M6.3 6.4a1.7 1.7 0 1 1 1.7 1.9v.5M8 11v.1" }
};
function Glyph({ tone }) {
  const { body, mark } = SHAPES[tone];
  return /* @__PURE__ */ a4("svg", { class: `glyph ${tone}`, viewBox: "0 0 16 16", "aria-hidden": "true", children: [
    /* @__PURE__ */ a4("path", { class: "body", d: body }),
    mark && /* @__PURE__ */ a4("path", { class: "mark", d: mark })
  ] });
}
function Status({ tone, children }) {
  return /* @__PURE__ */ a4("span", { class: `status ${tone}`, children: [
    /* @__PURE__ */ a4(Glyph, { tone }),
    /* @__PURE__ */ a4("span", { children })
  ] });
}

// src/ui/Text.tsx
function Prose({ text }) {
  const parts = (text ?? "").split("`");
  if (parts.length % 2 === 0) return /* @__PURE__ */ a4($, { children: text });
  return /* @__PURE__ */ a4($, { children: parts.map((part, index) => index % 2 === 1 ? /* @__PURE__ */ a4("code", { children: part }, index) : part) });
}
function Time({ at }) {
  return /* @__PURE__ */ a4("time", { title: fullTime(at), children: clockTime(at, now.peek()) });
}
function Ago({ at }) {
  const past = moment.value;
  const text = ago(at, past ?? now.value);
  return /* @__PURE__ */ a4("span", { class: "ago", children: past === void 0 ? text : text.replace("ago", "before").replace("just now", "just then") });
}
function Since({ at }) {
  if (at == null) return /* @__PURE__ */ a4(Absent, {});
  return /* @__PURE__ */ a4("span", { class: "since", children: [
    /* @__PURE__ */ a4(Time, { at }),
    " ",
    /* @__PURE__ */ a4(Ago, { at })
  ] });
}
function Absent({ meaning = "unknown" }) {
  return /* @__PURE__ */ a4("span", { class: "muted absent", title: meaning, children: [
    /* @__PURE__ */ a4("span", { "aria-hidden": "true", children: "\u2013" }),
    /* @__PURE__ */ a4("span", { class: "unseen", children: meaning })
  ] });
}
var NAMES_SHOWN = 24;
function Names({ names }) {
  const [isOpen, setOpen] = s2(false);
  const shown = isOpen ? names : names.slice(0, NAMES_SHOWN);
  return /* @__PURE__ */ a4("span", { class: "chips", children: [
    shown.map(
      ({ name, href }) => href === void 0 ? /* @__PURE__ */ a4("span", { class: "chip", children: name }, name) : /* @__PURE__ */ a4("a", { class: "chip", href, children: name }, name)
    ),
    shown.length < names.length && /* @__PURE__ */ a4("button", { type: "button", class: "chip", onClick: () => setOpen(true), children: [
      whole(names.length - shown.length),
      " more"
    ] })
  ] });
}
function Labels({ labels }) {
  const names = Object.entries(labels ?? {}).map(([key, value]) => ({ name: `${key}=${value}` }));
  return names.length === 0 ? /* @__PURE__ */ a4(Absent, { meaning: "none" }) : /* @__PURE__ */ a4(Names, { names });
}
function Command({ text }) {
  const [copied, setCopied] = s2();
  const copy = () => navigator.clipboard.writeText(text).then(
    () => setCopied(text),
    () => setCopied(void 0)
  );
  return /* @__PURE__ */ a4("div", { class: "command", children: [
    /* @__PURE__ */ a4("code", { children: text }),
    navigator.clipboard !== void 0 && /* @__PURE__ */ a4("button", { type: "button", class: "quiet", onClick: copy, children: copied === text ? "Copied" : "Copy" })
  ] });
}

// src/ui/Notice.tsx
function Notice({ tone, children }) {
  return /* @__PURE__ */ a4("div", { class: `notice ${tone}`, children: [
    /* @__PURE__ */ a4(Glyph, { tone }),
    /* @__PURE__ */ a4("div", { children })
  ] });
}
function Empty({ children }) {
  return /* @__PURE__ */ a4("p", { class: "empty", children });
}
function Failed({ failure }) {
  return /* @__PURE__ */ a4(Notice, { tone: "failed", children: [
    /* @__PURE__ */ a4("p", { role: "alert", children: /* @__PURE__ */ a4(Prose, { text: capitalised(failure.message) }) }),
    failure.body.next && /* @__PURE__ */ a4("p", { class: "muted", children: /* @__PURE__ */ a4(Prose, { text: capitalised(failure.body.next) }) })
  ] });
}
function NeedsRole({ needed, what }) {
  return /* @__PURE__ */ a4(Empty, { children: [
    "You need the role ",
    needed,
    " to see ",
    what,
    "."
  ] });
}
function NeedsWholeFleet({ what }) {
  return /* @__PURE__ */ a4(Empty, { children: [
    "Your token is confined to namespaces, so it cannot see ",
    what,
    "."
  ] });
}
function Partial({ warnings }) {
  const [first, ...others] = warnings ?? [];
  if (first === void 0) return null;
  return /* @__PURE__ */ a4(Notice, { tone: "unknown", children: [
    /* @__PURE__ */ a4("p", { children: [
      /* @__PURE__ */ a4("strong", { children: "Incomplete:" }),
      " ",
      /* @__PURE__ */ a4(Prose, { text: first })
    ] }),
    others.length > 0 && /* @__PURE__ */ a4("details", { children: [
      /* @__PURE__ */ a4("summary", { children: counted(others.length, "more reason") }),
      /* @__PURE__ */ a4("ul", { children: others.map((warning) => /* @__PURE__ */ a4("li", { children: /* @__PURE__ */ a4(Prose, { text: warning }) }, warning)) })
    ] })
  ] });
}
function warningsOf(data) {
  return "warnings" in data && Array.isArray(data.warnings) ? data.warnings : [];
}
function Loaded({ resource, children }) {
  const { data, failure, loadedAt, isBusy } = resource;
  if (data === void 0) {
    if (failure !== void 0) return /* @__PURE__ */ a4(Failed, { failure });
    return /* @__PURE__ */ a4("p", { class: "empty loading", "aria-busy": "true", children: "Loading\u2026" });
  }
  return /* @__PURE__ */ a4("div", { class: "loaded", "aria-busy": isBusy, children: [
    failure !== void 0 && loadedAt !== void 0 && /* @__PURE__ */ a4(Notice, { tone: "silent", children: [
      /* @__PURE__ */ a4("strong", { children: "Stale:" }),
      " this was loaded ",
      /* @__PURE__ */ a4(Ago, { at: loadedAt }),
      ", and now",
      " ",
      /* @__PURE__ */ a4(Prose, { text: failure.message }),
      "."
    ] }),
    /* @__PURE__ */ a4(Partial, { warnings: warningsOf(data) }),
    children(data)
  ] });
}

// src/ui/ActionButton.tsx
var opened = y3(void 0);
addEventListener("hashchange", () => {
  opened.value = void 0;
});
function obstacle(action) {
  const role = ROLE_NEEDED[action.kind];
  if (!hasRole(role)) return `needs ${role}`;
  return isConfined() && !("namespace" in action) ? "needs the whole fleet" : void 0;
}
function ActionButton(props) {
  if (moment.value !== void 0) return null;
  const reason = obstacle(props.action);
  const open = () => {
    opened.value = props;
  };
  return /* @__PURE__ */ a4("button", { type: "button", disabled: reason !== void 0, onClick: open, children: [
    props.label,
    reason && /* @__PURE__ */ a4("small", { children: [
      " ",
      reason
    ] })
  ] });
}
function usePreview(action) {
  const [answer, setAnswer] = s2({});
  const settled = useSettled(action, 250);
  y2(() => {
    let isWanted2 = true;
    previewAction(settled).then(
      (preview) => isWanted2 && setAnswer({ action: settled, preview }),
      (error) => isWanted2 && setAnswer({ action: settled, failure: asFailure(error) })
    );
    return () => {
      isWanted2 = false;
    };
  }, [settled]);
  return answer.action === action ? answer : {};
}
function Effect({ preview }) {
  return /* @__PURE__ */ a4($, { children: [
    preview.refusal && /* @__PURE__ */ a4(Notice, { tone: "failed", children: /* @__PURE__ */ a4(Prose, { text: preview.refusal }) }),
    /* @__PURE__ */ a4("ul", { class: "effects", children: preview.effect.map((sentence) => /* @__PURE__ */ a4("li", { children: /* @__PURE__ */ a4(Prose, { text: sentence }) }, sentence)) }),
    preview.warnings.map((warning) => /* @__PURE__ */ a4(Notice, { tone: "warning", children: /* @__PURE__ */ a4(Prose, { text: warning }) }, warning)),
    /* @__PURE__ */ a4("p", { class: "muted", children: "The same in a terminal:" }),
    /* @__PURE__ */ a4(Command, { text: preview.command })
  ] });
}
function Confirmation({ label, title, action: proposed }) {
  const [action, setAction] = s2(proposed);
  const [isValid, setValid] = s2(true);
  const [outcome, setOutcome] = s2({ state: "unsent" });
  const { preview, failure } = usePreview(action);
  const close = () => {
    opened.value = void 0;
  };
  const run = () => {
    setOutcome({ state: "sent" });
    runAction(action).then(
      ({ output }) => setOutcome({ state: "done", output }),
      (error) => setOutcome({ state: "failed", failure: asFailure(error) })
    );
  };
  const isDone = outcome.state === "done";
  return /* @__PURE__ */ a4(Dialog, { title, onClose: close, children: [
    action.kind === "scale" && !isDone && /* @__PURE__ */ a4("label", { class: "field", children: [
      /* @__PURE__ */ a4("span", { children: "Replicas" }),
      /* @__PURE__ */ a4(
        "input",
        {
          type: "number",
          min: 0,
          required: true,
          defaultValue: action.replicas,
          onFocus: (event) => event.currentTarget.select(),
          onInput: ({ currentTarget: input }) => {
            setValid(input.validity.valid);
            if (input.validity.valid) setAction({ ...action, replicas: input.valueAsNumber });
          }
        }
      ),
      !isValid && /* @__PURE__ */ a4("span", { children: "Enter a whole number." })
    ] }),
    /* @__PURE__ */ a4("div", { class: "outcome", "aria-live": "polite", children: [
      failure && /* @__PURE__ */ a4(Failed, { failure }),
      !preview && !failure && /* @__PURE__ */ a4("p", { class: "muted", "aria-busy": "true", children: "Working out the effect\u2026" }),
      preview && !isDone && /* @__PURE__ */ a4(Effect, { preview }),
      outcome.state === "failed" && /* @__PURE__ */ a4(Failed, { failure: outcome.failure }),
      isDone && /* @__PURE__ */ a4(Notice, { tone: "well", children: [
        /* @__PURE__ */ a4("strong", { children: "Done." }),
        /* @__PURE__ */ a4("pre", { children: outcome.output })
      ] })
    ] }),
    /* @__PURE__ */ a4("div", { class: "buttons", children: [
      /* @__PURE__ */ a4("button", { type: "button", onClick: close, children: outcome.state === "unsent" ? "Cancel" : "Close" }),
      !isDone && /* @__PURE__ */ a4(
        "button",
        {
          type: "button",
          class: "primary",
          disabled: !preview?.allowed || !isValid || outcome.state === "sent",
          onClick: run,
          children: label
        }
      )
    ] })
  ] });
}
function ActionDialog() {
  return opened.value === void 0 ? null : /* @__PURE__ */ a4(Confirmation, { ...opened.value });
}

// src/ui/Layout.tsx
function Heading({ title, trail = [], tone, actions, children }) {
  y2(() => {
    document.title = `${title} \xB7 CODECO`;
  }, [title]);
  return /* @__PURE__ */ a4("div", { class: "heading", children: [
    /* @__PURE__ */ a4("div", { children: [
      trail.length > 0 && /* @__PURE__ */ a4("nav", { class: "trail", "aria-label": "Way here", children: trail.map(({ name, href }) => /* @__PURE__ */ a4("a", { href, children: name }, href)) }),
      /* @__PURE__ */ a4("h1", { children: [
        tone && /* @__PURE__ */ a4(Glyph, { tone }),
        /* @__PURE__ */ a4("span", { children: title })
      ] }),
      children && /* @__PURE__ */ a4("p", { class: "lead", children })
    ] }),
    actions && /* @__PURE__ */ a4("div", { class: "buttons", children: actions })
  ] });
}
function Panel({ title, note, tools, children }) {
  return /* @__PURE__ */ a4("section", { class: "panel", children: [
    /* @__PURE__ */ a4("header", { children: [
      /* @__PURE__ */ a4("h2", { children: title }),
      note && /* @__PURE__ */ a4("p", { class: "note", children: note }),
      tools && /* @__PURE__ */ a4("div", { class: "tools", children: tools })
    ] }),
    children
  ] });
}
function Facts({ children }) {
  return /* @__PURE__ */ a4("dl", { class: "facts", children });
}
function Fact({ name, children }) {
  return /* @__PURE__ */ a4("div", { children: [
    /* @__PURE__ */ a4("dt", { children: name }),
    /* @__PURE__ */ a4("dd", { children })
  ] });
}
function Tabs({ label, tabs }) {
  return /* @__PURE__ */ a4("nav", { class: "tabs", "aria-label": label, children: tabs.map(({ title, href, isCurrent }) => /* @__PURE__ */ a4("a", { href, "aria-current": isCurrent ? "page" : void 0, children: title }, title)) });
}
function Scroller({ label, children }) {
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: WCAG 2.1.1 asks that keys can scroll it.
    // biome-ignore lint/a11y/useSemanticElements: a fieldset is for controls, and a section would be a landmark.
    /* @__PURE__ */ a4("div", { class: "scroller", role: "group", "aria-label": label, tabIndex: 0, children })
  );
}

// src/shell/preferences.ts
var theme = stored("theme");
var shortcuts = stored("shortcuts");
function applyTheme() {
  theme.subscribe((value) => {
    document.documentElement.dataset.theme = value ?? "system";
  });
}
function switchTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const next = (theme.value ?? system) === "dark" ? "light" : "dark";
  theme.value = next === system ? void 0 : next;
}

// src/screens/place/nodeState.ts
function nodeState(status) {
  return status === "Unknown" ? "unreachable" : words(status);
}
function maintenanceOf(node) {
  const has = (type) => node.conditions?.some((it) => it.type === type && it.status === "True");
  if (has("Draining")) return "draining";
  return has("Cordoned") ? "cordoned" : void 0;
}
function isPrivate({ conditions = [] }) {
  return conditions.some(({ type }) => type === "Private");
}

// src/ui/tone.ts
var CLUSTER_TONE = {
  Well: "well",
  Degraded: "warning",
  Silent: "silent",
  Unknown: "unknown"
};
var APP_TONE = {
  Well: "well",
  Changing: "changing",
  Short: "warning",
  Failed: "failed",
  Unknown: "unknown"
};
var NODE_TONE = {
  Ready: "well",
  NotReady: "warning",
  Joining: "changing",
  CutOff: "silent",
  Unknown: "silent"
};
var SOURCE_TONE = {
  Fresh: "well",
  Stale: "warning",
  Gone: "failed",
  Unknown: "unknown"
};
var REPLICA_TONE = {
  Pending: "warning",
  Reserving: "changing",
  Starting: "changing",
  Running: "well",
  Stopping: "changing",
  Finished: "idle",
  Failed: "failed",
  Lost: "silent",
  Unknown: "unknown"
};
var ACTOR_TONE = {
  Running: "well",
  BackingOff: "warning",
  GivenUp: "failed",
  Stopped: "idle"
};
var LINK_TONE = {
  Up: "well",
  Silent: "silent",
  Down: "failed",
  Idle: "idle",
  Unmeasured: "unknown"
};
var TRAFFIC_TONE = {
  Up: "well",
  Idle: "idle",
  Down: "failed",
  NoReceiver: "warning"
};
var SITE_TONE = {
  Failed: "failed",
  Unready: "warning",
  Updating: "changing",
  Unknown: "unknown",
  WrongWindow: "warning",
  Closed: "idle",
  Off: "silent",
  Due: "idle",
  Updated: "well"
};
var RUN_TONE = {
  Running: "changing",
  Succeeded: "well",
  Failed: "failed",
  DeadlineExceeded: "failed",
  BackoffLimitExceeded: "failed",
  Stopped: "idle"
};

// src/screens/place/replicaState.ts
function replicaState(phase) {
  return phase === "Lost" ? "unreachable" : words(phase);
}
function rowState({ phase, restarting }) {
  if (restarting) return { state: "restarting", tone: "warning" };
  return { state: replicaState(phase), tone: REPLICA_TONE[phase] };
}

// src/shell/Search.tsx
var FOUND_OF_EACH_KIND = 6;
function useFound(typed) {
  const text = typed.trim().toLowerCase();
  const search = useSettled(text, 80);
  const query = { search, limit: FOUND_OF_EACH_KIND };
  const apps = useResource(api("/summary/apps", query));
  const nodes = useResource(search === "" ? void 0 : api("/summary/nodes", query));
  const replicas = useResource(search === "" ? void 0 : api("/summary/replicas", query));
  const clusters = (summary.value?.clusters ?? []).filter(({ name }) => name.includes(search));
  const found = [
    ...(apps.data?.items ?? []).map(({ namespace, name, health }) => ({
      kind: "application",
      name: appName(namespace, name),
      href: appLink(namespace, name),
      tone: APP_TONE[health],
      state: words(health)
    })),
    ...clusters.slice(0, FOUND_OF_EACH_KIND).map(({ name, health }) => ({
      kind: "cluster",
      name,
      href: clusterLink(name),
      tone: CLUSTER_TONE[health],
      state: words(health)
    })),
    ...(nodes.data?.items ?? []).map(({ cluster, name, status }) => ({
      kind: "node",
      name: `${cluster}/${name}`,
      href: nodeLink(cluster, name),
      tone: NODE_TONE[status],
      state: nodeState(status)
    })),
    ...(replicas.data?.items ?? []).filter(({ service, index }) => `${service}-${index}`.includes(search)).map((replica) => ({
      kind: "replica",
      name: `${appName(replica.namespace, replica.app)}/${replica.service}-${replica.index}`,
      href: placementLink(replica),
      ...rowState(replica)
    }))
  ];
  found.sort((a5, b4) => Number(b4.name === search) - Number(a5.name === search));
  const isBusy = search !== text || apps.isBusy || nodes.isBusy || replicas.isBusy;
  return { found, isBusy, failure: apps.failure ?? nodes.failure };
}
function Search({ onClose }) {
  const [typed, setTyped] = s2("");
  const [cursor, setCursor] = s2(0);
  const [isEntered, setEntered] = s2(false);
  const { found, isBusy, failure } = useFound(typed);
  const target = found[cursor]?.href;
  y2(() => {
    if (!isEntered || isBusy) return;
    setEntered(false);
    if (target === void 0) return;
    location.hash = target;
    onClose();
  }, [isEntered, isBusy, target, onClose]);
  const press = (event) => {
    if (event.key === "ArrowDown") setCursor(Math.max(0, Math.min(cursor + 1, found.length - 1)));
    else if (event.key === "ArrowUp") setCursor(Math.max(cursor - 1, 0));
    else if (event.key === "Enter") setEntered(true);
    else return;
    event.preventDefault();
  };
  return /* @__PURE__ */ a4(Dialog, { title: "Search", onClose, children: [
    /* @__PURE__ */ a4(
      "input",
      {
        class: "search-field",
        type: "text",
        role: "combobox",
        "aria-label": "Name of an application, replica, cluster or node",
        "aria-controls": "found",
        "aria-expanded": found.length > 0,
        "aria-activedescendant": target === void 0 ? void 0 : `found-${cursor}`,
        placeholder: "An application, replica, cluster or node",
        autocomplete: "off",
        autocapitalize: "off",
        maxLength: 200,
        onKeyDown: press,
        onInput: (event) => {
          setTyped(event.currentTarget.value);
          setCursor(0);
        }
      }
    ),
    failure && /* @__PURE__ */ a4(Failed, { failure }),
    /* @__PURE__ */ a4(
      "div",
      {
        id: "found",
        class: "found",
        role: "listbox",
        "aria-label": "Results",
        "aria-busy": isBusy,
        hidden: found.length === 0,
        children: found.map(({ kind, name, href, tone, state }, index) => /* @__PURE__ */ a4(
          "a",
          {
            id: `found-${index}`,
            role: "option",
            "aria-selected": index === cursor,
            href,
            onClick: onClose,
            children: [
              /* @__PURE__ */ a4("strong", { children: name }),
              /* @__PURE__ */ a4("span", { class: "muted", children: kind }),
              /* @__PURE__ */ a4(Status, { tone, children: state })
            ]
          },
          `${href} ${index}`
        ))
      }
    ),
    /* @__PURE__ */ a4("div", { class: "buttons", children: [
      /* @__PURE__ */ a4("p", { class: "muted", role: "status", children: found.length === 0 && !isBusy && "Nothing has such a name." }),
      /* @__PURE__ */ a4("button", { type: "button", onClick: onClose, children: "Close" })
    ] })
  ] });
}

// src/collections.ts
function groupBy(items, keyOf) {
  const groups = /* @__PURE__ */ new Map();
  for (const item of items) {
    const key = keyOf(item);
    const group = groups.get(key);
    if (group === void 0) groups.set(key, [item]);
    else group.push(item);
  }
  return groups;
}
function sum(items, amountOf) {
  return items.reduce((total, item) => total + amountOf(item), 0);
}
function highest(items, amountOf) {
  return items.reduce((most, item) => Math.max(most, amountOf(item)), 0);
}
var compareNames = new Intl.Collator("en", { numeric: true }).compare;

// src/live/moment.ts
var DETECTION_MS = 3e3;
function momentBefore({ at, type }) {
  return at - (type === "Warning" ? DETECTION_MS : 1);
}
function useSummary() {
  const at = moment.value;
  const past = useResource(at === void 0 ? void 0 : api("/summary", { at }));
  if (at === void 0) return { data: summary.value, isBusy: false, reload: () => {
  } };
  return past;
}
function whileLive(after, everyMs) {
  return moment.value === void 0 ? { after, everyMs } : {};
}
function inCluster(cluster) {
  return ({ subject }) => subject.cluster === cluster;
}
function ofApp(namespace, app) {
  return ({ subject }) => subject.namespace === namespace && subject.app === app;
}

// src/ui/Plots.tsx
function length(share) {
  return `${(100 * Math.min(1, Math.max(0, share || 0))).toFixed(2)}%`;
}
function Meter({ share }) {
  return /* @__PURE__ */ a4("span", { class: "meter", "aria-hidden": "true", children: /* @__PURE__ */ a4("span", { style: { width: length(share) } }) });
}
var SHADES = 8;
function StackedBar({ segments, total }) {
  const shown = segments.filter(({ amount: amount2 }) => amount2 > 0);
  const whole2 = Math.max(
    total,
    sum(shown, ({ amount: amount2 }) => amount2)
  );
  return /* @__PURE__ */ a4("span", { class: "stack", role: "img", "aria-label": shown.map(({ title }) => title).join("; ") || "empty", children: shown.map(({ name, amount: amount2, shade, title }) => /* @__PURE__ */ a4(
    "span",
    {
      class: `shade-${shade % SHADES}`,
      title,
      style: { width: length(amount2 / whole2) }
    },
    name
  )) });
}
function Legend({ entries }) {
  return /* @__PURE__ */ a4("ul", { class: "legend", children: entries.map(({ name, shade }) => /* @__PURE__ */ a4("li", { children: [
    /* @__PURE__ */ a4("span", { class: `swatch shade-${shade % SHADES}` }),
    name
  ] }, name)) });
}
function steps(values, top2) {
  return values.map((value, index) => `${index === 0 ? "M0 " : "V"}${(1 - value / top2).toFixed(4)}h1`).join("");
}
function Area({ values, top: top2 }) {
  const line = steps(values, top2);
  return /* @__PURE__ */ a4("svg", { class: "area", viewBox: `0 0 ${values.length} 1`, preserveAspectRatio: "none", "aria-hidden": "true", children: [
    /* @__PURE__ */ a4("path", { class: "fill", d: `${line}V1H0z` }),
    /* @__PURE__ */ a4("path", { class: "line", d: line })
  ] });
}
function Sparkline({ values }) {
  const top2 = highest(values, (value) => value);
  return /* @__PURE__ */ a4("span", { class: "sparkline", children: top2 > 0 && /* @__PURE__ */ a4(Area, { values, top: top2 }) });
}
function Series({ title, values, format, nameOf: nameOf3, ticks, levels = [] }) {
  const [pointed, setPointed] = s2();
  const peak = highest(values, (value) => value);
  const top2 = 1.12 * Math.max(
    peak,
    highest(levels, ({ value }) => value)
  ) || 1;
  const index = pointed ?? values.indexOf(peak);
  const point = (event) => {
    const box = event.currentTarget.getBoundingClientRect();
    const at = Math.floor(values.length * (event.clientX - box.left) / box.width);
    setPointed(Math.min(values.length - 1, Math.max(0, at)));
  };
  return /* @__PURE__ */ a4("figure", { class: "series", children: [
    /* @__PURE__ */ a4("figcaption", { children: [
      /* @__PURE__ */ a4("strong", { children: title }),
      /* @__PURE__ */ a4("span", { children: peak === 0 && pointed === void 0 ? "none" : `${pointed === void 0 ? "peak " : ""}${format(values[index] ?? 0)}, ${nameOf3(index)}` })
    ] }),
    /* @__PURE__ */ a4("div", { class: "canvas", onPointerMove: point, onPointerLeave: () => setPointed(void 0), children: [
      /* @__PURE__ */ a4(Area, { values, top: top2 }),
      levels.map(({ name, value }, number) => /* @__PURE__ */ a4("div", { class: `level level-${number}`, style: { bottom: length(value / top2) }, children: /* @__PURE__ */ a4("span", { children: [
        name,
        " ",
        format(value)
      ] }) }, name)),
      pointed !== void 0 && /* @__PURE__ */ a4("div", { class: "cursor", style: { left: length((pointed + 0.5) / values.length) } })
    ] }),
    /* @__PURE__ */ a4("div", { class: "ticks", "aria-hidden": "true", children: ticks.map((tick2) => /* @__PURE__ */ a4("span", { children: tick2 }, tick2)) })
  ] });
}
function Bars({ rows }) {
  const top2 = highest(rows, ({ amount: amount2 }) => amount2);
  return /* @__PURE__ */ a4("dl", { class: "bars", children: rows.map(({ name, amount: amount2, text, isMain }) => /* @__PURE__ */ a4("div", { class: isMain ? "main" : void 0, children: [
    /* @__PURE__ */ a4("dt", { children: name }),
    /* @__PURE__ */ a4("dd", { children: [
      /* @__PURE__ */ a4(Meter, { share: amount2 / top2 }),
      /* @__PURE__ */ a4("span", { children: text })
    ] })
  ] }, name)) });
}

// src/shell/TimeSlider.tsx
var MARKS_MAX = 200;
var SLOTS = 160;
var RANGES = [
  { title: "10 min", ms: 10 * MINUTE_MS },
  { title: "1 hour", ms: HOUR_MS },
  { title: "1 day", ms: DAY_MS },
  { title: "7 days", ms: 7 * DAY_MS }
];
var marks = y3([]);
function stepInTime(direction) {
  const at = moment.peek() ?? Number.POSITIVE_INFINITY;
  const changes = marks.peek();
  if (direction === "forward") {
    setQuery({ at: changes.findLast((change) => change.at > at)?.at });
    return;
  }
  const previous = changes.find((change) => change.at <= at);
  if (previous !== void 0) setQuery({ at: momentBefore(previous) });
}
function Marks({ shareOf }) {
  const slots = groupBy(marks.value, ({ at }) => Math.round(shareOf(at) * SLOTS));
  return /* @__PURE__ */ a4($, { children: [...slots].filter(([slot]) => slot >= 0).map(([slot, changes]) => /* @__PURE__ */ a4(
    "span",
    {
      class: changes.some(({ type }) => type === "Warning") ? "mark warning" : "mark",
      style: { left: length(slot / SLOTS) }
    },
    slot
  )) });
}
function TimeSlider() {
  const [chosenMs, setChosenMs] = s2(HOUR_MS);
  const [dragged, setDragged] = s2();
  const log = useResource(api("/changes", { limit: MARKS_MAX }), { after: () => false });
  y2(
    () => subscribe((changes) => {
      if (changes !== "anything" && changes.length > 0)
        marks.value = [...changes, ...marks.peek()].slice(0, MARKS_MAX);
    }),
    []
  );
  y2(() => {
    marks.value = log.data?.items ?? [];
  }, [log.data]);
  const settled = useSettled(dragged, 60);
  y2(() => {
    if (settled === void 0) return;
    setQuery({ at: settled >= now.peek() - SECOND_MS ? void 0 : settled });
    setDragged(void 0);
  }, [settled]);
  const at = dragged ?? moment.value;
  const end = Math.max(now.value, marks.value[0]?.at ?? 0);
  const logBegins = summary.value?.historySince ?? end;
  const begin = Math.min(Math.max(logBegins, end - chosenMs), at ?? end, end - SECOND_MS);
  const shareOf = (time) => (time - begin) / (end - begin);
  const seconds = Math.ceil((end - begin) / SECOND_MS);
  return /* @__PURE__ */ a4("div", { class: at === void 0 ? "time" : "time past", children: /* @__PURE__ */ a4("div", { children: [
    /* @__PURE__ */ a4(
      "select",
      {
        "aria-label": "Range of the time slider",
        value: chosenMs,
        onChange: (event) => setChosenMs(Number(event.currentTarget.value)),
        children: RANGES.map(({ title, ms }) => /* @__PURE__ */ a4("option", { value: ms, children: title }, ms))
      }
    ),
    /* @__PURE__ */ a4("span", { class: "begin muted", children: /* @__PURE__ */ a4(Time, { at: begin }) }),
    /* @__PURE__ */ a4("div", { class: "track", children: [
      /* @__PURE__ */ a4("div", { "aria-hidden": "true", children: [
        log.data?.gaps.map(({ from, to }) => /* @__PURE__ */ a4(
          "span",
          {
            class: "gap",
            style: { left: length(shareOf(from)), right: length(1 - shareOf(to)) }
          },
          from
        )),
        /* @__PURE__ */ a4(Marks, { shareOf })
      ] }),
      /* @__PURE__ */ a4(
        "input",
        {
          type: "range",
          "aria-label": "Time shown",
          "aria-valuetext": at === void 0 ? "now" : clockTime(at, end),
          min: -seconds,
          max: 0,
          value: at === void 0 ? 0 : Math.round((at - end) / SECOND_MS),
          onInput: (event) => {
            const offset = event.currentTarget.valueAsNumber;
            setDragged(offset === 0 ? Math.round(memberTime()) : Math.max(begin, end + offset * SECOND_MS));
          }
        }
      )
    ] }),
    /* @__PURE__ */ a4(
      "button",
      {
        type: "button",
        class: "quiet round",
        "aria-label": "Before the previous change",
        onClick: () => stepInTime("back"),
        children: "\u2039"
      }
    ),
    /* @__PURE__ */ a4(
      "button",
      {
        type: "button",
        class: "quiet round",
        "aria-label": "To the next change",
        disabled: at === void 0,
        onClick: () => stepInTime("forward"),
        children: "\u203A"
      }
    ),
    /* @__PURE__ */ a4("div", { class: "shown", children: at === void 0 ? /* @__PURE__ */ a4("span", { class: "muted", children: "Now" }) : /* @__PURE__ */ a4($, { children: [
      /* @__PURE__ */ a4("strong", { children: /* @__PURE__ */ a4(Time, { at }) }),
      /* @__PURE__ */ a4("button", { type: "button", class: "primary", onClick: () => setQuery({ at: void 0 }), children: "Back to now" })
    ] }) })
  ] }) });
}

// src/shell/Keys.tsx
var SECTIONS = [
  { title: "Fleet", path: [], key: "f" },
  { title: "Clusters", path: ["clusters"], key: "c" },
  { title: "Applications", path: ["apps"], key: "a" },
  { title: "Sources", path: ["sources"], key: "s" },
  { title: "Actors", path: ["actors"], key: "t" },
  { title: "Learning", path: ["learning"], key: "l" },
  { title: "Events", path: ["events"], key: "e" }
];
var dialog = y3(void 0);
function openDialog(name) {
  dialog.value = name;
}
addEventListener("hashchange", () => openDialog(void 0));
var KEYS = [
  { key: "/", effect: "Search", act: () => openDialog("search") },
  { key: "[", effect: "Go back to before the previous change", act: () => stepInTime("back") },
  { key: "]", effect: "Go on to the next change", act: () => stepInTime("forward") },
  { key: "n", effect: "Return to now", act: () => setQuery({ at: void 0 }) },
  { key: "?", effect: "Show these keys", act: () => openDialog("keys") }
];
function isTyping(target) {
  return target instanceof Element && target.closest("input:not([type=range]), select, textarea, dialog") !== null;
}
function listenToKeys() {
  let previous = "";
  const press = (event) => {
    const isCommand = event.metaKey || event.ctrlKey && !event.getModifierState("AltGraph");
    if (isCommand || shortcuts.peek() === "off" || isTyping(event.target)) return;
    const section = previous === "g" ? SECTIONS.find(({ key }) => key === event.key) : void 0;
    const act = KEYS.find(({ key }) => key === event.key)?.act;
    previous = event.key;
    if (section !== void 0) location.hash = link(section.path);
    else if (act !== void 0) act();
    else return;
    event.preventDefault();
  };
  addEventListener("keydown", press);
  return () => removeEventListener("keydown", press);
}
function KeyList({ onClose }) {
  const toggle = () => {
    shortcuts.value = shortcuts.value === "off" ? void 0 : "off";
  };
  return /* @__PURE__ */ a4(Dialog, { title: "Keys", onClose, children: [
    /* @__PURE__ */ a4("div", { class: "key-list", children: /* @__PURE__ */ a4(Facts, { children: [
      KEYS.map(({ key, effect }) => /* @__PURE__ */ a4(Fact, { name: effect, children: /* @__PURE__ */ a4("kbd", { children: key }) }, key)),
      SECTIONS.map(({ key, title }) => /* @__PURE__ */ a4(Fact, { name: title, children: [
        /* @__PURE__ */ a4("kbd", { children: "g" }),
        " then ",
        /* @__PURE__ */ a4("kbd", { children: key })
      ] }, key))
    ] }) }),
    /* @__PURE__ */ a4("div", { class: "buttons", children: [
      /* @__PURE__ */ a4("label", { class: "field", children: [
        /* @__PURE__ */ a4("input", { type: "checkbox", checked: shortcuts.value !== "off", onChange: toggle }),
        /* @__PURE__ */ a4("span", { children: "Use these keys" })
      ] }),
      /* @__PURE__ */ a4("button", { type: "button", onClick: onClose, children: "Close" })
    ] })
  ] });
}
function Keys() {
  y2(listenToKeys, []);
  const close = () => openDialog(void 0);
  if (dialog.value === "search") return /* @__PURE__ */ a4(Search, { onClose: close });
  return dialog.value === "keys" ? /* @__PURE__ */ a4(KeyList, { onClose: close }) : null;
}

// src/shell/Header.tsx
function Icon({ path }) {
  return /* @__PURE__ */ a4("svg", { class: "icon", viewBox: "0 0 16 16", "aria-hidden": "true", children: /* @__PURE__ */ a4("path", { d: path }) });
}
function Source() {
  const fleet = summary.value;
  if (fleet === void 0) return null;
  const heard = confirmedAt.value;
  const hint = fleet.isHub ? "A hub answers" : "An agent answers, because no hub does";
  return /* @__PURE__ */ a4("span", { class: "source", title: hint, children: [
    /* @__PURE__ */ a4(Glyph, { tone: isStale.value ? "silent" : fleet.isHub ? "well" : "warning" }),
    /* @__PURE__ */ a4("span", { class: "unseen", children: [
      hint,
      ": "
    ] }),
    !fleet.isHub && /* @__PURE__ */ a4("span", { class: "status warning", children: "no hub," }),
    /* @__PURE__ */ a4("span", { class: "member", children: fleet.member }),
    /* @__PURE__ */ a4("span", { class: "muted", children: isStale.value && heard !== void 0 ? /* @__PURE__ */ a4(Ago, { at: heard }) : "live" })
  ] });
}
function Person() {
  const who = person.value;
  if (who === void 0) return null;
  const scope = who.namespaces.length === 0 ? "" : ` in ${who.namespaces.join(", ")}`;
  return /* @__PURE__ */ a4("span", { class: "person", children: [
    /* @__PURE__ */ a4("span", { class: "chip", title: `Signed in as ${who.name}`, children: [
      /* @__PURE__ */ a4("span", { class: "unseen", children: [
        "Signed in as ",
        who.name,
        ", with the role "
      ] }),
      who.role,
      scope
    ] }),
    consoleInfo.value?.mode === "team" && /* @__PURE__ */ a4("button", { type: "button", class: "quiet", onClick: signOut, children: "Sign out" })
  ] });
}
function Header() {
  const first = address.value.path[0];
  const current = first === "nodes" ? "clusters" : first;
  return /* @__PURE__ */ a4("div", { class: "bar", children: [
    /* @__PURE__ */ a4("a", { class: "brand", href: link([]), "aria-label": "CODECO", children: [
      /* @__PURE__ */ a4("img", { src: "icon.svg", alt: "", width: 22, height: 22 }),
      /* @__PURE__ */ a4("span", { children: "CODECO" })
    ] }),
    /* @__PURE__ */ a4("nav", { "aria-label": "Sections", children: SECTIONS.map(({ title, path }) => /* @__PURE__ */ a4("a", { href: link(path), "aria-current": path[0] === current ? "page" : void 0, children: title }, title)) }),
    /* @__PURE__ */ a4("button", { type: "button", class: "search", "aria-label": "Search", onClick: () => openDialog("search"), children: [
      /* @__PURE__ */ a4(Icon, { path: "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9m3.3 7.8L14 14" }),
      /* @__PURE__ */ a4("span", { children: "Search" }),
      /* @__PURE__ */ a4("kbd", { children: "/" })
    ] }),
    /* @__PURE__ */ a4(Source, {}),
    /* @__PURE__ */ a4(Person, {}),
    /* @__PURE__ */ a4(
      "button",
      {
        type: "button",
        class: "quiet round",
        "aria-label": "Switch between light and dark",
        onClick: switchTheme,
        children: /* @__PURE__ */ a4(Icon, { path: "M13.5 9.6A5.8 5.8 0 0 1 6.4 2.5a5.8 5.8 0 1 0 7.1 7.1" })
      }
    ),
    /* @__PURE__ */ a4("button", { type: "button", class: "quiet round keys", "aria-label": "Keys", onClick: () => openDialog("keys"), children: /* @__PURE__ */ a4(Icon, { path: "M1.5 4h13v8h-13zM4 6.8h.1m2.5 0h.1m2.6 0h.1m2.5 0h.1M5.5 9.5h5" }) })
  ] });
}

// src/ui/Table.tsx
var ROWS_AT_ONCE = 100;
function Table({
  label,
  rows,
  columns,
  keyOf,
  empty,
  isChosen,
  rowsAtOnce = ROWS_AT_ONCE
}) {
  const [count, setCount] = s2(rowsAtOnce);
  if (rows.length === 0) return /* @__PURE__ */ a4(Empty, { children: empty });
  const major = columns.filter(({ rank }) => rank !== "minor");
  const isWide = major.some(({ kind }) => kind === "prose") || major.filter(({ kind }) => kind === "plot").length > 1;
  const classOf = ({ kind, rank }) => [kind, rank].filter(Boolean).join(" ") || void 0;
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Scroller, { label, children: /* @__PURE__ */ a4("table", { class: isWide ? "stacked" : void 0, children: [
      /* @__PURE__ */ a4("thead", { children: /* @__PURE__ */ a4("tr", { children: columns.map((column) => /* @__PURE__ */ a4("th", { scope: "col", class: classOf(column), children: /* @__PURE__ */ a4("span", { class: column.kind === "buttons" ? "unseen" : void 0, children: column.title }) }, column.title)) }) }),
      /* @__PURE__ */ a4("tbody", { children: rows.slice(0, count).map((row, index) => /* @__PURE__ */ a4("tr", { class: isChosen?.(row) ? "chosen" : void 0, children: columns.map((column) => /* @__PURE__ */ a4("td", { class: classOf(column), "data-title": column.title, children: column.cell(row) }, column.title)) }, keyOf(row, index))) })
    ] }) }),
    rows.length > count && /* @__PURE__ */ a4("p", { class: "more", children: [
      /* @__PURE__ */ a4("button", { type: "button", onClick: () => setCount(count + ROWS_AT_ONCE), children: "Show more" }),
      whole(count),
      " of ",
      whole(rows.length),
      " are shown."
    ] })
  ] });
}

// src/screens/Changes.tsx
function linkBefore(change) {
  const at = momentBefore(change);
  if (address.value.path[0] !== "events") return linkHere({ at });
  const target = subjectLink(change.subject) ?? link([]);
  return `${target.split("?")[0]}?at=${at}`;
}
function Change({ change }) {
  const href = subjectLink(change.subject);
  const message = /* @__PURE__ */ a4(Prose, { text: change.message });
  return /* @__PURE__ */ a4("li", { children: [
    /* @__PURE__ */ a4(Time, { at: change.at }),
    /* @__PURE__ */ a4(Glyph, { tone: change.type === "Warning" ? "warning" : "idle" }),
    /* @__PURE__ */ a4("p", { children: [
      change.type === "Warning" && /* @__PURE__ */ a4("span", { class: "unseen", children: "Warning: " }),
      href === void 0 ? message : /* @__PURE__ */ a4("a", { href, children: message }),
      change.by && !change.message.includes(change.by) && /* @__PURE__ */ a4("span", { class: "muted", children: [
        " (by ",
        change.by,
        ")"
      ] })
    ] }),
    /* @__PURE__ */ a4("a", { class: "before", href: linkBefore(change), title: "Show the moment before this change", children: "before" })
  ] });
}
function ChangeList({ log, empty }) {
  const oldest = log.items.at(-1)?.at ?? 0;
  const entries = [
    // Rows go by their changes, so that a new one does not alter the link that has the focus.
    ...log.items.map((change) => ({
      at: change.at,
      row: /* @__PURE__ */ a4(Change, { change }, `${change.at} ${change.message}`)
    })),
    ...log.gaps.filter(({ to }) => to > oldest).map(({ from, to }) => ({
      at: from,
      row: /* @__PURE__ */ a4("li", { children: [
        /* @__PURE__ */ a4(Time, { at: from }),
        /* @__PURE__ */ a4(Glyph, { tone: "silent" }),
        /* @__PURE__ */ a4("p", { class: "muted", children: [
          "Nothing was logged from here until ",
          /* @__PURE__ */ a4(Time, { at: to }),
          "."
        ] })
      ] }, `gap ${from}`)
    }))
  ];
  if (entries.length === 0) return /* @__PURE__ */ a4(Empty, { children: empty });
  return /* @__PURE__ */ a4("ol", { class: "changes", children: entries.sort((a5, b4) => b4.at - a5.at).map(({ row }) => row) });
}
function LastChanges({ about, concerns }) {
  const log = useResource(api("/changes", { limit: 10, until: moment.value, ...about }), whileLive(concerns));
  const { namespace, app, cluster, node } = about;
  return /* @__PURE__ */ a4(
    Panel,
    {
      title: "Last changes",
      tools: /* @__PURE__ */ a4("a", { href: link(["events"], { namespace, app, cluster, node }), children: "All changes" }),
      children: /* @__PURE__ */ a4(Loaded, { resource: log, children: (data) => /* @__PURE__ */ a4(ChangeList, { log: data, empty: "Nothing has changed." }) })
    }
  );
}
function EventSubject({ event: { object } }) {
  const name = `${object.kind.toLowerCase()}/${object.name}`;
  const app = object.name.split("/")[0];
  if (object.namespace == null || app === void 0) return /* @__PURE__ */ a4($, { children: name });
  return /* @__PURE__ */ a4("a", { href: appLink(object.namespace, app), children: name });
}
var ROUTINE_REASONS = ["TookOffice", "LeadReady", "Accepted"];
function EventTable({ events }) {
  const until = moment.value ?? Number.POSITIVE_INFINITY;
  return /* @__PURE__ */ a4(
    Table,
    {
      label: "Events",
      rows: events.filter(({ firstAt, reason }) => firstAt <= until && !ROUTINE_REASONS.includes(reason)).reverse(),
      keyOf: (_5, index) => index,
      empty: "There are no such events.",
      columns: [
        { title: "Time", cell: ({ at }) => /* @__PURE__ */ a4(Since, { at }) },
        {
          title: "Event",
          cell: ({ type, reason, count }) => /* @__PURE__ */ a4(Status, { tone: type === "Warning" ? "warning" : "idle", children: [
            type === "Warning" && /* @__PURE__ */ a4("span", { class: "unseen", children: "Warning: " }),
            reason,
            count > 1 && /* @__PURE__ */ a4("span", { class: "muted", children: [
              " \xD7",
              whole(count)
            ] })
          ] })
        },
        { title: "About", cell: (event) => /* @__PURE__ */ a4(EventSubject, { event }) },
        { title: "Message", cell: ({ message }) => /* @__PURE__ */ a4(Prose, { text: message }), kind: "prose" },
        {
          title: "Reported by",
          cell: ({ member }) => /* @__PURE__ */ a4("a", { href: memberLink(member), children: member }),
          rank: "minor"
        }
      ]
    }
  );
}
function PresentOnly({ what }) {
  if (moment.value === void 0) return null;
  return /* @__PURE__ */ a4(Notice, { tone: "idle", children: [
    "The log has no past of ",
    what,
    ", so this is the present."
  ] });
}

// src/screens/actors/windows.ts
function evenly(windows, { at, windowMs }, count, amountOf) {
  const values = new Array(count).fill(0);
  for (const window2 of windows) {
    const index = count - 1 - Math.max(0, Math.floor((at - window2.at) / windowMs));
    if (index >= 0) values[index] = amountOf(window2);
  }
  return values;
}

// src/screens/actors/ActorDetails.tsx
var PLOTTED_MINUTES = [3, 6, 15];
var KINDS_SHOWN_MAX = 8;
function Failures({ details: { pastFailures, actor } }) {
  if (pastFailures.length === 0) return /* @__PURE__ */ a4(Empty, { children: actor.lastError ?? "It has not failed." });
  return /* @__PURE__ */ a4("ol", { class: "failures", children: pastFailures.toSorted((a5, b4) => b4.at - a5.at).map(({ at, cause }, index) => /* @__PURE__ */ a4("li", { children: [
    /* @__PURE__ */ a4(Since, { at }),
    /* @__PURE__ */ a4("p", { children: /* @__PURE__ */ a4(Prose, { text: cause }) })
  ] }, index)) });
}
function Load({ details: { windows }, tree }) {
  if (windows.length === 0) return /* @__PURE__ */ a4(Empty, { children: "It has had no message lately." });
  const minutes = PLOTTED_MINUTES.find((span2) => windows.every(({ at }) => at > tree.at - span2 * MINUTE_MS)) ?? Math.max(...PLOTTED_MINUTES);
  const count = Math.ceil(minutes * MINUTE_MS / tree.windowMs);
  const ticks = [3, 2, 1].map((thirds) => `\u2212${minutes * thirds / 3} min`);
  const nameOf3 = (index) => clockTime(tree.at - (count - 1 - index) * tree.windowMs, tree.at);
  const plot = (title, amountOf, format) => /* @__PURE__ */ a4(
    Series,
    {
      title,
      values: evenly(windows, tree, count, amountOf),
      format,
      nameOf: nameOf3,
      ticks
    }
  );
  return /* @__PURE__ */ a4("div", { class: "small-plots", children: [
    plot("Messages a second", ({ handled }) => handled * SECOND_MS / tree.windowMs, short),
    plot("Mailbox", ({ depthMax }) => depthMax, whole),
    plot("Longest wait", ({ waitMaxUs }) => waitMaxUs, micros),
    plot(
      "Busy",
      ({ busyUs }) => busyUs / (10 * tree.windowMs),
      (share) => `${short(share)} %`
    )
  ] });
}
function ActorDetails({ details, tree }) {
  const { actor, facts, messages } = details;
  const target = { member: tree.member, actor: actor.name };
  const name = `${actor.name} on ${tree.member}`;
  const tools = /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(ActionButton, { label: "Restart", title: `Restart ${name}`, action: { kind: "restartActor", ...target } }),
    person.value?.faults && /* @__PURE__ */ a4(
      ActionButton,
      {
        label: "Make it fail",
        title: `Make ${name} fail`,
        action: { kind: "panic", ...target }
      }
    )
  ] });
  const kinds = messages.toSorted((a5, b4) => b4.busyUs - a5.busyUs).slice(0, KINDS_SHOWN_MAX);
  return /* @__PURE__ */ a4(Panel, { title: actor.name, tools, children: [
    actor.finding && /* @__PURE__ */ a4(Notice, { tone: "warning", children: [
      capitalised(actor.finding),
      "."
    ] }),
    /* @__PURE__ */ a4(Facts, { children: [
      /* @__PURE__ */ a4(Fact, { name: "State", children: /* @__PURE__ */ a4(Status, { tone: ACTOR_TONE[actor.state], children: words(actor.state) }) }),
      actor.nextRetryAt != null && /* @__PURE__ */ a4(Fact, { name: "Next try", children: /* @__PURE__ */ a4(Since, { at: actor.nextRetryAt }) }),
      /* @__PURE__ */ a4(Fact, { name: "Restarts", children: whole(actor.restarts) }),
      /* @__PURE__ */ a4(Fact, { name: "Messages", children: [
        whole(actor.handled),
        " handled",
        (actor.shed ?? 0) > 0 && `, ${whole(actor.shed ?? 0)} refused`
      ] }),
      actor.handlerP50Us != null && /* @__PURE__ */ a4(Fact, { name: "Handler", children: [
        micros(actor.handlerP50Us),
        " typically, ",
        micros(actor.handlerP99Us),
        " at p99"
      ] }),
      facts.map(({ name: name2, value }) => /* @__PURE__ */ a4(Fact, { name: capitalised(name2), children: value }, name2))
    ] }),
    /* @__PURE__ */ a4("h3", { children: "Failures" }),
    /* @__PURE__ */ a4(Failures, { details }),
    /* @__PURE__ */ a4("h3", { children: "Load" }),
    /* @__PURE__ */ a4(Load, { details, tree }),
    kinds.length > 0 && /* @__PURE__ */ a4($, { children: [
      /* @__PURE__ */ a4("h3", { children: "Time by kind of message" }),
      /* @__PURE__ */ a4(
        Bars,
        {
          rows: kinds.map(({ kind, handled, busyUs }) => ({
            name: kind,
            amount: busyUs,
            text: `${micros(busyUs)} for ${counted(handled, "message")}`,
            isMain: true
          }))
        }
      )
    ] })
  ] });
}

// src/screens/actors/ActorTree.tsx
var SPARKLINE_WINDOWS = 30;
function toneOf(actor) {
  return actor.state === "Running" && actor.finding != null ? "warning" : ACTOR_TONE[actor.state];
}
function Name({ actor }) {
  const path = actor.name.split("/");
  return /* @__PURE__ */ a4("span", { class: "branch", children: [
    path.slice(1).map((_5, depth) => /* @__PURE__ */ a4("span", { class: "twig" }, depth)),
    /* @__PURE__ */ a4(
      "a",
      {
        class: "status",
        href: linkHere({ actor: actor.name }),
        "aria-label": `${actor.name}, ${words(actor.state)}`,
        children: [
          /* @__PURE__ */ a4(Glyph, { tone: toneOf(actor) }),
          path.at(-1)
        ]
      }
    ),
    actor.state !== "Running" && /* @__PURE__ */ a4("strong", { children: words(actor.state) })
  ] });
}
function Tree({ tree, chosen: chosen2 }) {
  const time = (us) => us == null ? /* @__PURE__ */ a4(Absent, { meaning: "no messages" }) : micros(us);
  return /* @__PURE__ */ a4("div", { class: "tree", children: /* @__PURE__ */ a4(
    Table,
    {
      label: "Supervision tree",
      rows: tree.actors,
      keyOf: ({ actor }) => actor.name,
      isChosen: (row) => row === chosen2,
      empty: "The member has no actors.",
      columns: [
        { title: "Actor", cell: ({ actor }) => /* @__PURE__ */ a4(Name, { actor }) },
        {
          title: "Restarts",
          cell: ({ actor }) => actor.restarts > 0 ? /* @__PURE__ */ a4("strong", { class: "count", children: whole(actor.restarts) }) : /* @__PURE__ */ a4("span", { class: "muted", children: "0" }),
          kind: "number"
        },
        {
          title: "Mailbox",
          cell: ({ actor }) => /* @__PURE__ */ a4($, { children: [
            whole(actor.mailboxDepth),
            actor.mailboxCapacity != null && /* @__PURE__ */ a4("span", { class: "muted", children: [
              " / ",
              whole(actor.mailboxCapacity)
            ] })
          ] }),
          kind: "number"
        },
        { title: "Wait, p99", cell: ({ actor }) => time(actor.waitP99Us), kind: "number", rank: "minor" },
        {
          title: "Handler, p99",
          cell: ({ actor }) => time(actor.handlerP99Us),
          kind: "number",
          rank: "minor"
        },
        {
          title: "Messages a second",
          cell: ({ actor, windows }) => /* @__PURE__ */ a4("span", { class: "rate", children: [
            short(Math.round(100 * (actor.handledPerSecond ?? 0)) / 100),
            /* @__PURE__ */ a4(Sparkline, { values: evenly(windows, tree, SPARKLINE_WINDOWS, ({ handled }) => handled) })
          ] }),
          kind: "number",
          rank: "minor"
        }
      ]
    }
  ) });
}
function summarised({ actors }) {
  const running = actors.filter(({ actor }) => actor.state === "Running").length;
  const restarts = sum(actors, ({ actor }) => actor.restarts);
  return `${whole(running)} of ${counted(actors.length, "actor")} run, with ${counted(restarts, "restart")} in all.`;
}
function Member({ tree }) {
  const wanted = address.value.query.actor;
  const chosen2 = tree.actors.find(({ actor }) => actor.name === wanted);
  return /* @__PURE__ */ a4("div", { class: chosen2 ? "columns detail-first" : "columns", children: [
    /* @__PURE__ */ a4(Panel, { title: "Supervision tree", children: /* @__PURE__ */ a4(Tree, { tree, chosen: chosen2 }) }),
    /* @__PURE__ */ a4("div", { class: "sticky", children: chosen2 === void 0 ? /* @__PURE__ */ a4(Panel, { title: "Actor", children: /* @__PURE__ */ a4(Empty, { children: wanted ? `This member has no actor ${wanted}.` : "Choose an actor to see its mailbox, its state and its failures." }) }) : /* @__PURE__ */ a4(Scroller, { label: "The chosen actor", children: /* @__PURE__ */ a4(ActorDetails, { details: chosen2, tree }) }) })
  ] });
}
function ActorTree({ member }) {
  const tree = useResource(isConfined() ? void 0 : api("/actors/tree", { member }), { everyMs: 2e3 });
  const node = member.includes("/") && /* @__PURE__ */ a4("a", { class: "button", href: memberLink(member), children: "Node" });
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Heading, { title: member, trail: [{ name: "Actors", href: link(["actors"]) }], actions: node, children: tree.data && summarised(tree.data) }),
    /* @__PURE__ */ a4(PresentOnly, { what: "actors" }),
    isConfined() ? /* @__PURE__ */ a4(NeedsWholeFleet, { what: "actors" }) : /* @__PURE__ */ a4(Loaded, { resource: tree, children: (data) => /* @__PURE__ */ a4(Member, { tree: data }) })
  ] });
}

// src/ui/Fields.tsx
function chosen(parameter, options) {
  return options.find(({ value }) => value === address.value.query[parameter]) ?? options[0];
}
function Choice({ label, parameter, options, preset }) {
  const value = address.value.query[parameter] ?? preset ?? options[0]?.value;
  return /* @__PURE__ */ a4("label", { class: "field", children: [
    /* @__PURE__ */ a4("span", { children: label }),
    /* @__PURE__ */ a4(
      "select",
      {
        value,
        onChange: (event) => setQuery({ [parameter]: event.currentTarget.value, page: void 0 }),
        children: options.map((option) => /* @__PURE__ */ a4("option", { value: option.value, children: option.title }, option.value))
      }
    )
  ] });
}
function TextFilter({ label, parameter = "search" }) {
  const applied = address.value.query[parameter] ?? "";
  const [typed, setTyped] = s2(applied);
  const settled = useSettled(typed);
  y2(() => setTyped(applied), [applied]);
  y2(() => {
    if (settled !== (address.peek().query[parameter] ?? ""))
      setQuery({ [parameter]: settled, page: void 0 });
  }, [settled, parameter]);
  return /* @__PURE__ */ a4(
    "input",
    {
      type: "search",
      "aria-label": label,
      placeholder: label,
      maxLength: 200,
      value: typed,
      onInput: (event) => setTyped(event.currentTarget.value)
    }
  );
}
function searchText() {
  return address.value.query.search?.trim() || void 0;
}

// src/screens/actors/WorstActors.tsx
var NODES_POLLED_MAX = 100;
var GROUPS_AT_ONCE = 12;
function toneOf2({ unwell, finding, lastFailureAt }) {
  if (unwell > 0) return "failed";
  return finding != null || lastFailureAt != null ? "warning" : "well";
}
function Trouble({ group }) {
  return /* @__PURE__ */ a4($, { children: [
    group.unwell > 0 && /* @__PURE__ */ a4("strong", { children: [
      "Does not run on ",
      counted(group.unwell, "member"),
      ". "
    ] }),
    group.finding && /* @__PURE__ */ a4("strong", { children: [
      capitalised(group.finding),
      ". "
    ] }),
    group.lastError && /* @__PURE__ */ a4(Prose, { text: `Cause: ${group.lastError},` }),
    group.lastFailureAt != null && /* @__PURE__ */ a4("span", { class: "muted", children: [
      " ",
      "at ",
      /* @__PURE__ */ a4(Since, { at: group.lastFailureAt })
    ] })
  ] });
}
function Groups({ groups }) {
  return /* @__PURE__ */ a4(
    Table,
    {
      label: "Actors of the fleet",
      rows: groups,
      rowsAtOnce: GROUPS_AT_ONCE,
      keyOf: ({ name }) => name,
      empty: "No member has answered.",
      columns: [
        {
          title: "Actor",
          cell: (group) => /* @__PURE__ */ a4("a", { class: "status", href: actorsLink(group.worstMember, group.name), children: [
            /* @__PURE__ */ a4(Glyph, { tone: toneOf2(group) }),
            group.name
          ] })
        },
        { title: "Restarts", cell: ({ restarts }) => whole(restarts), kind: "number" },
        { title: "Last failure, or finding", cell: (group) => /* @__PURE__ */ a4(Trouble, { group }), kind: "prose" },
        {
          title: "Worst on",
          cell: ({ worstMember }) => /* @__PURE__ */ a4("a", { href: actorsLink(worstMember), children: worstMember })
        },
        { title: "Members", cell: ({ members }) => whole(members), kind: "number", rank: "minor" },
        {
          title: "Wait, p99",
          cell: ({ waitP99Us }) => waitP99Us == null ? /* @__PURE__ */ a4(Absent, { meaning: "no messages" }) : micros(waitP99Us),
          kind: "number",
          rank: "minor"
        },
        {
          title: "Mailbox",
          cell: ({ fill }) => fill == null ? /* @__PURE__ */ a4(Absent, { meaning: "no limit" }) : /* @__PURE__ */ a4("span", { class: "load", children: [
            /* @__PURE__ */ a4(Meter, { share: fill }),
            " ",
            percent(fill)
          ] }),
          rank: "minor"
        }
      ]
    }
  );
}
function Members({ cluster }) {
  const nodes = useResource(api("/summary/nodes", { cluster, limit: 100 })).data?.items ?? [];
  const hub = summary.value?.isHub ? [summary.value.member] : [];
  const members = [...hub, ...nodes.map((node) => `${node.cluster}/${node.name}`)];
  return /* @__PURE__ */ a4(Panel, { title: "Supervision trees", children: /* @__PURE__ */ a4(Names, { names: [...new Set(members)].map((name) => ({ name, href: actorsLink(name) })) }) });
}
function Worst() {
  const { cluster } = address.value.query;
  const isPolled = Boolean(cluster) || (summary.value?.counts.nodes ?? 0) <= NODES_POLLED_MAX;
  const groups = useResource(api("/actors/worst", { cluster }), { everyMs: isPolled ? 5e3 : void 0 });
  const clusters = (summary.value?.clusters ?? []).map(({ name }) => ({ value: name, title: name }));
  const tools = /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Choice, { label: "Cluster", parameter: "cluster", options: [{ value: "", title: "all" }, ...clusters] }),
    !isPolled && /* @__PURE__ */ a4("button", { type: "button", onClick: groups.reload, children: "Ask again" })
  ] });
  const note = !isPolled && groups.loadedAt !== void 0 && /* @__PURE__ */ a4(Since, { at: groups.loadedAt });
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Panel, { title: "The worst first", note, tools, children: /* @__PURE__ */ a4(Loaded, { resource: groups, children: ({ items }) => /* @__PURE__ */ a4(Groups, { groups: items }) }) }),
    /* @__PURE__ */ a4(Members, { cluster })
  ] });
}
function WorstActors() {
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Heading, { title: "Actors", children: "Each hub and agent is a tree of actors. One that fails is restarted by its supervisor, while the others go on." }),
    /* @__PURE__ */ a4(PresentOnly, { what: "actors" }),
    isConfined() ? /* @__PURE__ */ a4(NeedsWholeFleet, { what: "actors" }) : /* @__PURE__ */ a4(Worst, {})
  ] });
}

// src/screens/fleet/ClusterMap.tsx
var CARDS_MAX = 24;
var GROUPS_MAX = 40;
var LEVELS = 5;
var COLOURS = [
  { value: "health", title: "health" },
  { value: "load", title: "load" },
  { value: "version", title: "version" },
  { value: "carbon", title: "carbon" }
];
var NOT_KNOWN = { name: "unknown", paint: "unknown" };
function rampScale(amountOf, top2, unit) {
  const step = Math.max(1, Math.ceil(top2 / LEVELS));
  const legend = Array.from({ length: LEVELS }, (_5, level) => ({
    name: `to ${whole((level + 1) * step)} ${unit}`,
    paint: `level-${level}`
  }));
  const classOf = (cell) => {
    const amount2 = amountOf(cell);
    return amount2 == null ? "unknown" : `level-${Math.min(LEVELS - 1, Math.max(0, Math.ceil(amount2 / step) - 1))}`;
  };
  return { classOf, legend: [...legend, NOT_KNOWN] };
}
function scaleOf(colour, cells) {
  if (colour === "load") return rampScale(({ load }) => load, 100, "% full");
  if (colour === "carbon")
    return rampScale(
      ({ carbon: carbon2 }) => carbon2,
      highest(cells, ({ carbon: carbon2 }) => carbon2 ?? 0),
      "g/kWh"
    );
  if (colour === "health") {
    const legend = Object.entries(CLUSTER_TONE).map(([health, tone]) => ({
      name: words(health),
      paint: tone
    }));
    return { classOf: ({ health }) => CLUSTER_TONE[health], legend };
  }
  const versions = [...new Set(cells.flatMap(({ version }) => version ?? []))].sort(compareNames).reverse();
  const paintOf = (version) => `shade-${versions.indexOf(version) % 8}`;
  return {
    classOf: ({ version }) => version == null ? "unknown" : paintOf(version),
    legend: [...versions.map((name) => ({ name, paint: paintOf(name) })), NOT_KNOWN]
  };
}
function groupingLabels(cells) {
  const values = /* @__PURE__ */ new Map();
  for (const { labels = {} } of cells) {
    for (const key in labels) values.set(key, (values.get(key) ?? /* @__PURE__ */ new Set()).add(labels[key] ?? ""));
  }
  const isUseful = (count) => count > 1 && count <= GROUPS_MAX && count < cells.length;
  return [...values].flatMap(([key, { size }]) => isUseful(size) ? key : []).sort();
}
function figuresOf({ health, nodes, nodesReady, nodesCordoned, replicas }) {
  if (health === "Unknown") return "nothing is known here";
  if (health === "Silent") return `had ${counted(nodes, "node")}, ran ${counted(replicas, "replica")}`;
  const cordoned = nodesCordoned ? `, ${whole(nodesCordoned)} cordoned` : "";
  return `${whole(nodesReady)} of ${counted(nodes, "node")} ready${cordoned}, ${counted(replicas, "replica")}`;
}
function ClusterState({ cell }) {
  return /* @__PURE__ */ a4(Status, { tone: CLUSTER_TONE[cell.health], children: [
    words(cell.health),
    cell.draining && (cell.replicas === 0 ? ", drained" : ", draining")
  ] });
}
function Trouble2({ cell }) {
  if (cell.health === "Well" || cell.since == null) return null;
  return /* @__PURE__ */ a4("span", { children: [
    cell.health === "Silent" ? "last seen" : "since",
    " ",
    /* @__PURE__ */ a4(Since, { at: cell.since })
  ] });
}
function Card({ cell, colour }) {
  const figure = {
    health: void 0,
    load: void 0,
    version: `version ${cell.version ?? "unknown"}`,
    carbon: cell.carbon == null ? "carbon unknown" : `${whole(cell.carbon)} g/kWh`
  }[colour];
  return /* @__PURE__ */ a4("a", { class: `card ${CLUSTER_TONE[cell.health]}`, href: clusterLink(cell.name), children: [
    /* @__PURE__ */ a4("span", { class: "title", children: [
      /* @__PURE__ */ a4("strong", { children: cell.name }),
      /* @__PURE__ */ a4(ClusterState, { cell })
    ] }),
    /* @__PURE__ */ a4("span", { children: figuresOf(cell) }),
    /* @__PURE__ */ a4(Trouble2, { cell }),
    figure && /* @__PURE__ */ a4("span", { children: figure }),
    cell.load != null && /* @__PURE__ */ a4("span", { class: "load", title: "The reserved share of its CPU or of its memory, whichever is higher", children: [
      " ",
      /* @__PURE__ */ a4(Meter, { share: cell.load / 100 }),
      " ",
      Math.round(cell.load),
      " % full"
    ] })
  ] });
}
function moveFocus(event) {
  const grid = event.currentTarget;
  const cells = [...grid.querySelectorAll("a")];
  const across = cells.filter(({ offsetTop }) => offsetTop === cells[0]?.offsetTop).length;
  const step = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -across, ArrowDown: across }[event.key];
  if (step === void 0) return;
  event.preventDefault();
  cells[cells.indexOf(event.target) + step]?.focus();
}
function Cell({ name, health, paint, tabIndex }) {
  return /* @__PURE__ */ a4(
    "a",
    {
      class: `cell ${paint}`,
      href: clusterLink(name),
      "data-name": name,
      "aria-label": `${name}, ${words(health)}`,
      tabIndex,
      children: health === "Degraded" && /* @__PURE__ */ a4(Glyph, { tone: "warning" })
    }
  );
}
function Pointed({ cell }) {
  if (cell === void 0)
    return /* @__PURE__ */ a4("p", { class: "pointed muted", children: "Point at a cluster, or move among them with the arrow keys." });
  return /* @__PURE__ */ a4("p", { class: "pointed", children: [
    /* @__PURE__ */ a4("strong", { children: cell.name }),
    " ",
    /* @__PURE__ */ a4(ClusterState, { cell }),
    " ",
    /* @__PURE__ */ a4("span", { children: figuresOf(cell) }),
    " ",
    /* @__PURE__ */ a4(Trouble2, { cell }),
    " ",
    /* @__PURE__ */ a4(Prose, { text: cell.message })
  ] });
}
function ClusterMap({ cells }) {
  const [pointed, setPointed] = s2();
  const names = cells.map(({ name }) => name).join(" ");
  const order = A2(() => names.split(" ").sort(compareNames), [names]);
  const labels = A2(() => groupingLabels(cells), [cells]);
  const isLarge = cells.length > CARDS_MAX;
  const preset = isLarge && (labels.find((label) => label.endsWith("region")) ?? labels[0]) || "none";
  const group = labels.find((label) => label === (address.value.query.group ?? preset)) ?? "none";
  const colour = chosen("colour", COLOURS).value;
  const scale = A2(() => scaleOf(colour, cells), [colour, cells]);
  const map = A2(() => {
    const point = (event) => setPointed(event.target.closest("a")?.dataset.name);
    const byName = new Map(cells.map((cell) => [cell.name, cell]));
    const sorted = order.flatMap((name) => byName.get(name) ?? []);
    const groups = groupBy(
      sorted,
      ({ labels: labels2 }) => group === "none" ? "" : labels2?.[group] ?? "without this label"
    );
    return [...groups].sort(([a5], [b4]) => compareNames(a5, b4)).map(([name, members]) => /* @__PURE__ */ a4("div", { class: "group", children: [
      name !== "" && /* @__PURE__ */ a4("h3", { children: [
        name,
        " ",
        /* @__PURE__ */ a4("span", { class: "muted", children: whole(members.length) })
      ] }),
      isLarge ? /* @__PURE__ */ a4(
        "nav",
        {
          class: "cells",
          "aria-label": `Clusters ${name}`,
          onKeyDown: moveFocus,
          onPointerOver: point,
          onFocusIn: point,
          children: members.map((cell, index) => /* @__PURE__ */ a4(
            Cell,
            {
              name: cell.name,
              health: cell.health,
              paint: scale.classOf(cell),
              tabIndex: index === 0 ? 0 : -1
            },
            cell.name
          ))
        }
      ) : /* @__PURE__ */ a4("div", { class: "cards", children: members.map((cell) => /* @__PURE__ */ a4(Card, { cell, colour }, cell.name)) })
    ] }, name));
  }, [cells, order, group, colour, scale, isLarge]);
  const groupOptions = ["none", ...labels].map((label) => ({
    value: label,
    title: label.replace(/^.*\//, "")
  }));
  const tools = /* @__PURE__ */ a4($, { children: [
    labels.length > 0 && /* @__PURE__ */ a4(Choice, { label: "Group", parameter: "group", options: groupOptions, preset }),
    /* @__PURE__ */ a4(Choice, { label: "Show", parameter: "colour", options: [...COLOURS] })
  ] });
  return /* @__PURE__ */ a4(Panel, { title: "Clusters", tools, children: [
    cells.length === 0 && /* @__PURE__ */ a4(Empty, { children: "There is no cluster." }),
    isLarge && /* @__PURE__ */ a4(Pointed, { cell: cells.find(({ name }) => name === pointed) }),
    map,
    isLarge && /* @__PURE__ */ a4("ul", { class: "legend", children: scale.legend.map(({ name, paint }) => /* @__PURE__ */ a4("li", { children: [
      /* @__PURE__ */ a4("span", { class: `cell ${paint}`, children: paint === "warning" && /* @__PURE__ */ a4(Glyph, { tone: "warning" }) }),
      name
    ] }, name)) })
  ] });
}

// src/screens/fleet/Lists.tsx
var ROWS_OF_A_PAGE = 100;
function Filters({ states }) {
  const offered = /* @__PURE__ */ new Set([...states, address.value.query.state || ""]);
  offered.delete("");
  const options = [
    { value: "", title: "any" },
    ...[...offered].map((state) => ({ value: state, title: state }))
  ];
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Choice, { label: "State", parameter: "state", options }),
    /* @__PURE__ */ a4(TextFilter, { label: "Filter by name" })
  ] });
}
function listQuery() {
  const { state, page } = address.value.query;
  return { at: moment.value, state, search: searchText(), limit: ROWS_OF_A_PAGE, continue: page };
}
function Pages({ next }) {
  const isFirst = address.value.query.page === void 0;
  if (isFirst && next == null) return null;
  return /* @__PURE__ */ a4("p", { class: "more", children: [
    !isFirst && /* @__PURE__ */ a4("a", { class: "button", href: linkHere({ page: void 0 }), children: "First page" }),
    next != null && /* @__PURE__ */ a4("a", { class: "button", href: linkHere({ page: next }), children: "Next page" })
  ] });
}
function emptyText(kind) {
  const isFiltered = searchText() !== void 0 || address.value.query.state;
  return isFiltered ? `No ${kind} matches the filter.` : `There is no ${kind}.`;
}
function Applications() {
  const apps = useResource(
    api("/summary/apps", listQuery()),
    whileLive(({ subject }) => subject.app != null)
  );
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Heading, { title: "Applications" }),
    /* @__PURE__ */ a4(
      Panel,
      {
        title: "By namespace and name",
        tools: /* @__PURE__ */ a4(Filters, { states: ["healthy", "progressing", "degraded", "failed", "unknown"] }),
        children: /* @__PURE__ */ a4(Loaded, { resource: apps, children: (data) => /* @__PURE__ */ a4($, { children: [
          /* @__PURE__ */ a4(
            Table,
            {
              label: "Applications",
              rows: data.items,
              keyOf: ({ namespace, name }) => `${namespace}/${name}`,
              empty: emptyText("application"),
              columns: [
                {
                  title: "Name",
                  cell: ({ namespace, name }) => /* @__PURE__ */ a4("a", { href: appLink(namespace, name), children: name })
                },
                { title: "Namespace", cell: ({ namespace }) => namespace },
                {
                  title: "State",
                  cell: ({ health }) => /* @__PURE__ */ a4(Status, { tone: APP_TONE[health], children: words(health) })
                },
                {
                  title: "Ready",
                  cell: (row) => row.replicasWanted === 0 ? /* @__PURE__ */ a4(Absent, { meaning: "none wanted" }) : `${whole(row.replicasReady)} of ${whole(row.replicasWanted)}`,
                  kind: "number"
                },
                {
                  title: "Generation",
                  cell: ({ generation }) => generation,
                  kind: "number",
                  rank: "minor"
                },
                { title: "Since", cell: ({ since }) => /* @__PURE__ */ a4(Since, { at: since }), rank: "minor" },
                {
                  title: "Details",
                  cell: ({ message }) => /* @__PURE__ */ a4(Prose, { text: message }),
                  kind: "prose",
                  rank: "minor"
                }
              ]
            }
          ),
          /* @__PURE__ */ a4(Pages, { next: data.continue })
        ] }) })
      }
    )
  ] });
}
function PlaceTabs({ current }) {
  const tab = (title, path) => ({ title, href: link([path]), isCurrent: title === current });
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Heading, { title: current }),
    /* @__PURE__ */ a4(Tabs, { label: "Places", tabs: [tab("Clusters", "clusters"), tab("Nodes", "nodes")] })
  ] });
}
function matchingClusters(cells) {
  const { state } = address.value.query;
  const text = searchText()?.toLowerCase() ?? "";
  return cells.filter(
    ({ name, health }) => name.includes(text) && (!state || [words(health), health.toLowerCase()].includes(state))
  ).sort(
    (a5, b4) => Number(a5.health === "Well") - Number(b4.health === "Well") || compareNames(a5.name, b4.name)
  );
}
function Load2({ percent: percent2 }) {
  if (percent2 == null) return /* @__PURE__ */ a4(Absent, {});
  return /* @__PURE__ */ a4("span", { class: "load", children: [
    /* @__PURE__ */ a4(Meter, { share: percent2 / 100 }),
    " ",
    Math.round(percent2),
    " %"
  ] });
}
function Clusters() {
  const fleet = useSummary();
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(PlaceTabs, { current: "Clusters" }),
    /* @__PURE__ */ a4(
      Panel,
      {
        title: "Unhealthy first",
        tools: /* @__PURE__ */ a4(Filters, { states: ["healthy", "degraded", "unreachable", "unknown"] }),
        children: /* @__PURE__ */ a4(Loaded, { resource: fleet, children: ({ clusters }) => /* @__PURE__ */ a4(
          Table,
          {
            label: "Clusters",
            rows: matchingClusters(clusters),
            keyOf: ({ name }) => name,
            empty: emptyText("cluster"),
            columns: [
              { title: "Name", cell: ({ name }) => /* @__PURE__ */ a4("a", { href: clusterLink(name), children: name }) },
              { title: "State", cell: (cell) => /* @__PURE__ */ a4(ClusterState, { cell }) },
              { title: "Since", cell: ({ since }) => /* @__PURE__ */ a4(Since, { at: since }) },
              {
                title: "Nodes ready",
                cell: ({ health, nodes, nodesReady }) => health === "Well" || health === "Degraded" ? `${whole(nodesReady)} of ${whole(nodes)}` : /* @__PURE__ */ a4(Absent, {}),
                kind: "number"
              },
              {
                title: "Replicas",
                cell: ({ health, replicas }) => health === "Unknown" ? /* @__PURE__ */ a4(Absent, {}) : whole(replicas),
                kind: "number",
                rank: "minor"
              },
              {
                title: "CPU or memory reserved",
                cell: ({ load }) => /* @__PURE__ */ a4(Load2, { percent: load }),
                rank: "minor"
              },
              {
                title: "Details",
                cell: ({ message }) => /* @__PURE__ */ a4(Prose, { text: message }),
                kind: "prose",
                rank: "minor"
              }
            ]
          }
        ) })
      }
    )
  ] });
}
function Nodes() {
  const nodes = useResource(
    api("/summary/nodes", listQuery()),
    whileLive(({ subject }) => subject.app == null)
  );
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(PlaceTabs, { current: "Nodes" }),
    /* @__PURE__ */ a4(Panel, { title: "By cluster and name", tools: /* @__PURE__ */ a4(Filters, { states: ["ready", "down"] }), children: /* @__PURE__ */ a4(Loaded, { resource: nodes, children: (data) => /* @__PURE__ */ a4($, { children: [
      /* @__PURE__ */ a4(
        Table,
        {
          label: "Nodes",
          rows: data.items,
          keyOf: ({ cluster, name }, index) => `${cluster}/${name} ${index}`,
          empty: emptyText("node"),
          columns: [
            {
              title: "Name",
              cell: ({ cluster, name }) => /* @__PURE__ */ a4("a", { href: nodeLink(cluster, name), children: name })
            },
            { title: "Cluster", cell: ({ cluster }) => /* @__PURE__ */ a4("a", { href: clusterLink(cluster), children: cluster }) },
            {
              title: "State",
              cell: ({ status }) => /* @__PURE__ */ a4(Status, { tone: NODE_TONE[status], children: nodeState(status) })
            },
            { title: "Since", cell: ({ since }) => /* @__PURE__ */ a4(Since, { at: since }) },
            { title: "Role", cell: ({ lead }) => lead ? "leader" : "node", rank: "minor" }
          ]
        }
      ),
      /* @__PURE__ */ a4(Pages, { next: data.continue })
    ] }) }) })
  ] });
}

// src/screens/place/ReplicaRows.tsx
function Place({ cluster, node }) {
  if (cluster == null) return /* @__PURE__ */ a4(Absent, { meaning: "nowhere" });
  if (node == null) return /* @__PURE__ */ a4("a", { href: clusterLink(cluster), children: cluster });
  return /* @__PURE__ */ a4("a", { href: nodeLink(cluster, node), children: [
    cluster,
    "/",
    node
  ] });
}
function ReplicaRows({ about, concerns }) {
  const query = { ...about, at: moment.value, limit: 100, continue: address.value.query.page };
  const replicas = useResource(api("/summary/replicas", query), whileLive(concerns, 15e3));
  return /* @__PURE__ */ a4(Panel, { title: "Replicas", children: /* @__PURE__ */ a4(Loaded, { resource: replicas, children: (data) => /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(
      Table,
      {
        label: "Replicas",
        rows: data.items,
        keyOf: (_5, index) => index,
        empty: moment.value === void 0 ? "There is no replica here." : "There was no replica here.",
        columns: [
          {
            title: "Replica",
            cell: (row) => /* @__PURE__ */ a4("a", { href: placementLink(row), children: `${row.service}-${row.index}` })
          },
          {
            title: "Application",
            rank: about.node === void 0 ? "minor" : void 0,
            cell: ({ namespace, app }) => /* @__PURE__ */ a4("a", { href: appLink(namespace, app), children: appName(namespace, app) })
          },
          {
            title: "State",
            cell: (row) => /* @__PURE__ */ a4(Status, { tone: rowState(row).tone, children: rowState(row).state })
          },
          {
            title: "Node",
            cell: (row) => /* @__PURE__ */ a4(Place, { cluster: row.cluster, node: row.node }),
            rank: about.node === void 0 ? void 0 : "minor"
          },
          { title: "Since", cell: ({ since }) => /* @__PURE__ */ a4(Since, { at: since }), rank: "minor" }
        ]
      }
    ),
    /* @__PURE__ */ a4(Pages, { next: data.continue })
  ] }) }) });
}

// src/screens/app/logLines.ts
var LINES_MAX = 5e3;
var LINE_LENGTH_MAX = 4e3;
var TERMINAL_CODES = /\u001b\[[0-?]*[ -/]*[@-~]/g;
var INVISIBLE = /[\u0000-\u0008\u000b-\u001f\u007f\u202a-\u202e\u2066-\u2069]/g;
function cleaned(line) {
  const text = line.replace(/\r$/, "").replace(TERMINAL_CODES, "").replace(INVISIBLE, "\uFFFD");
  return text.length > LINE_LENGTH_MAX ? `${text.slice(0, LINE_LENGTH_MAX)}\u2026 (cut)` : text;
}
function splitAnswer(answer) {
  const end = answer.includes(10) ? answer.indexOf(10) : answer.length;
  return { mark: new TextDecoder().decode(answer.subarray(0, end)), output: answer.subarray(end + 1) };
}
var LineSplitter = class {
  decoder = new TextDecoder();
  unfinished = "";
  /** Returns the lines that `bytes` completes. Without bytes an unfinished line comes out too, such as a prompt. */
  push(bytes2) {
    const lines = (this.unfinished + this.decoder.decode(bytes2, { stream: true })).split("\n");
    this.unfinished = lines.pop() ?? "";
    if (this.unfinished !== "" && (bytes2.length === 0 || this.unfinished.length > LINE_LENGTH_MAX)) {
      lines.push(this.unfinished);
      this.unfinished = "";
    }
    return lines.map(cleaned);
  }
};
var LEADING_TIME = /^\W?(\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:?\d\d)?)/;
function timeOf(text) {
  return Date.parse(LEADING_TIME.exec(text)?.[1]?.replace(" ", "T") ?? "");
}
function merged(logs) {
  const timed = logs.flatMap(({ source, lines }) => {
    let at = 0;
    return lines.map((text) => {
      at = Math.max(at, timeOf(text) || 0);
      return { source, text, at };
    });
  });
  return timed.sort((a5, b4) => a5.at - b4.at).map(({ source, text }) => ({ source, text }));
}

// src/screens/app/logReader.ts
var TAIL_BYTES = 16 << 10;
var PAGES_AT_ONCE = 8;
var PARTS = [
  { value: "", title: "the latest lines" },
  { value: "10m", title: "the last 10 minutes", sinceSeconds: 600 },
  { value: "1h", title: "the last hour", sinceSeconds: 3600 },
  { value: "24h", title: "the last 24 hours", sinceSeconds: 86400 },
  { value: "previous", title: "the run before", previous: true }
];
var LogReader = class {
  constructor(part) {
    this.part = part;
  }
  part;
  /** The node's remarks so far, such as on output that was discarded before it was read. */
  notes = /* @__PURE__ */ new Set();
  splitter = new LineSplitter();
  position;
  hasEnded = false;
  /** Adds the lines that are new to `lines`. Those before a failed request stay there. */
  async read(routes, lines) {
    if (this.part.value === "") {
      const { mark, output } = splitAnswer(await routes.tail(TAIL_BYTES, this.position ?? ""));
      this.position = mark;
      this.take(output, lines);
      return;
    }
    const { previous, sinceSeconds } = this.part;
    for (let pages = 0; pages < PAGES_AT_ONCE && !this.hasEnded; pages += 1) {
      const after = this.position;
      const page = await routes.page({
        after,
        previous,
        sinceSeconds,
        tailLines: LINES_MAX,
        timestamps: true
      });
      for (const note of page.notes ?? []) this.notes.add(note);
      if (previous && after === void 0 && page.previous == null)
        this.notes.add("its node has no earlier run");
      this.position = page.next;
      this.take(
        Uint8Array.from(atob(page.text), (character) => character.charCodeAt(0)),
        lines
      );
      if (page.more) continue;
      if (previous) {
        this.hasEnded = true;
        this.take(new Uint8Array(), lines);
      }
      return;
    }
  }
  take(bytes2, lines) {
    for (const line of this.splitter.push(bytes2)) lines.push(line);
  }
};

// src/screens/app/Exposed.tsx
function hostAndPort({ address: address2, port, protocol }) {
  if (address2 == null || port == null) return void 0;
  return `${address2.includes(":") ? `[${address2}]` : address2}:${port}/${protocol}`;
}
function stateOf({ ready, unknown }) {
  if (unknown) return "unknown";
  return ready ? "open" : "closed";
}
function Exposed({ app }) {
  const path = api("/service-endpoints", { namespace: app.namespace, app: app.name });
  const endpoints = useResource(path, { after: ofApp(app.namespace, app.name), everyMs: 3e4 });
  const rows = endpoints.data?.items.filter(({ kind }) => kind !== "Replica") ?? [];
  if (rows.length === 0) return null;
  return /* @__PURE__ */ a4(Panel, { title: "Exposed ports", children: /* @__PURE__ */ a4(
    Table,
    {
      label: "Exposed ports",
      rows,
      keyOf: (_5, index) => index,
      empty: "",
      columns: [
        { title: "Service", cell: ({ service }) => service },
        { title: "Address", cell: (row) => hostAndPort(row) ?? /* @__PURE__ */ a4(Absent, {}) },
        { title: "At", cell: ({ kind, node }) => kind === "NodePort" ? node : "load balancer" },
        {
          title: "State",
          cell: (row) => /* @__PURE__ */ a4(Status, { tone: row.ready ? "well" : "warning", children: stateOf(row) })
        },
        { title: "Reason", cell: ({ problem }) => /* @__PURE__ */ a4(Prose, { text: problem }), kind: "prose", rank: "minor" }
      ]
    }
  ) });
}

// src/screens/app/pins.ts
var FIELD = "image ";
var SHORT_LENGTH = 19;
function pinsOf(intents) {
  return intents.filter(({ field }) => field.startsWith(FIELD)).map(({ field, value, effect }) => ({
    image: field.slice(FIELD.length),
    digest: value,
    short: value.slice(0, SHORT_LENGTH),
    effect
  }));
}

// src/screens/app/Images.tsx
function Images({ app }) {
  const pins = pinsOf(app.intents ?? []);
  if (pins.length === 0) return null;
  return /* @__PURE__ */ a4(Panel, { title: "Images", children: /* @__PURE__ */ a4(
    Table,
    {
      label: "Images",
      rows: pins,
      keyOf: ({ image }) => image,
      empty: "",
      columns: [
        { title: "Tag", cell: ({ image }) => image },
        { title: "Digest", cell: ({ digest, short: short2 }) => /* @__PURE__ */ a4("span", { title: digest, children: short2 }) },
        { title: "Effect", cell: ({ effect }) => /* @__PURE__ */ a4(Prose, { text: effect }), kind: "prose", rank: "minor" }
      ]
    }
  ) });
}

// src/screens/app/layers.ts
function layersOf(names, edges) {
  const visited = /* @__PURE__ */ new Set();
  const finished = [];
  const targetsOf = (name) => edges.filter(({ from }) => from === name).map(({ to }) => to);
  const visit = (name) => {
    if (visited.has(name)) return;
    visited.add(name);
    targetsOf(name).forEach(visit);
    finished.push(name);
  };
  const isSource = (name) => !edges.some(({ to }) => to === name);
  [...names.filter(isSource), ...names].forEach(visit);
  const order = finished.reverse();
  const layers = new Map(names.map((name) => [name, 0]));
  for (const [position, name] of order.entries()) {
    for (const target of targetsOf(name).filter((to) => order.indexOf(to) > position)) {
      layers.set(target, Math.max(layers.get(target) ?? 0, (layers.get(name) ?? 0) + 1));
    }
  }
  return layers;
}

// src/screens/app/Services.tsx
var BOX = { width: 196, height: 104 };
var GAP = { x: 132, y: 20 };
var LANE = 26;
function flowOf(channel, reports) {
  const traffic = reports.filter(({ name, from }) => name === channel.name && from === channel.from);
  const nearest = traffic.map(
    (sender) => Math.min(...sender.receivers.flatMap(({ node, rttUs }) => node === sender.node ? 0 : rttUs ?? []))
  );
  const isMeasured = nearest.length > 0 && nearest.every(Number.isFinite);
  const delayUs = isMeasured ? highest(nearest, (rtt) => rtt) / 2 : void 0;
  const target = channel.toApp == null ? channel.to : `${channel.toApp}/${channel.to}`;
  const flow = { channel, target, traffic, delayUs };
  const status = ["Down", "NoReceiver", "Up", "Idle"].find(
    (it) => traffic.some((report) => report.status === it)
  );
  if (status === void 0) return { ...flow, tone: "unknown", state: "not reported" };
  const isLosing = traffic.some(({ losses }) => losses?.some(({ lastingSince }) => lastingSince != null));
  if (isLosing && (status === "Up" || status === "Idle")) {
    return { ...flow, tone: "warning", state: "losing traffic" };
  }
  const isLate = delayUs !== void 0 && channel.delayMax != null && delayUs > channel.delayMax;
  if (isLate && status !== "Down") return { ...flow, tone: "warning", state: "too slow" };
  if (status === "Idle" && traffic.some((report) => report.private)) {
    return { ...flow, tone: TRAFFIC_TONE[status], state: "up or idle" };
  }
  return { ...flow, tone: TRAFFIC_TONE[status], state: words(status) };
}
function delayText({ delayUs, channel }) {
  const limit = channel.delayMax == null ? void 0 : micros(channel.delayMax);
  if (delayUs === void 0) return limit === void 0 ? "" : `at most ${limit}`;
  if (delayUs === 0) return "same node";
  return limit === void 0 ? micros(delayUs) : `${micros(delayUs)} of ${limit}`;
}
function arrange(names, flows) {
  const layers = layersOf(
    names,
    flows.map(({ channel, target }) => ({ from: channel.from, to: target }))
  );
  const spots = /* @__PURE__ */ new Map();
  for (const [layer, members] of groupBy(names, (name) => layers.get(name) ?? 0)) {
    for (const [row, name] of members.entries()) {
      spots.set(name, { layer, x: layer * (BOX.width + GAP.x), y: row * (BOX.height + GAP.y) });
    }
  }
  return spots;
}
function route(from, to, laneY) {
  const startX = from.x + BOX.width;
  const startY = from.y + BOX.height / 2;
  const endX = to.x - 4;
  const endY = to.y + BOX.height / 2;
  const middleX = (startX + endX) / 2;
  if (to.layer === from.layer + 1) {
    const path2 = `M${startX} ${startY}C${middleX} ${startY} ${middleX} ${endY} ${endX} ${endY}`;
    return { path: path2, x: middleX, y: (startY + endY) / 2 - 7 };
  }
  const drop = 22;
  const path = `M${startX} ${startY + drop}h14V${laneY}H${endX - 14}V${endY + drop}H${endX}`;
  return { path, x: middleX, y: laneY - 6 };
}
function ServiceBox({ app, service }) {
  const { name, replicasReady, replicasWanted, resources, job, each, autoscale } = service;
  const isShort = replicasReady < replicasWanted;
  const scale = {
    kind: "scale",
    namespace: app.namespace,
    app: app.name,
    service: name,
    replicas: replicasWanted
  };
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4("strong", { title: name, children: name }),
    job != null ? /* @__PURE__ */ a4(Status, { tone: replicasReady > 0 ? "changing" : "idle", children: job === "Scheduled" ? "scheduled job" : "job" }) : /* @__PURE__ */ a4(Status, { tone: isShort ? "warning" : replicasWanted === 0 ? "idle" : "well", children: [
      whole(replicasReady),
      " of ",
      whole(replicasWanted),
      " ready"
    ] }),
    /* @__PURE__ */ a4("span", { class: "foot", children: [
      /* @__PURE__ */ a4("span", { class: "muted", children: [
        cores(resources.cpu),
        ", ",
        bytes(resources.memory)
      ] }),
      autoscale != null ? /* @__PURE__ */ a4("a", { href: appLink(app.namespace, app.name, "scaling"), children: [
        autoscale.min,
        " to ",
        autoscale.max
      ] }) : each == null ? /* @__PURE__ */ a4(
        ActionButton,
        {
          label: "Scale",
          title: `Scale ${name} of ${appName(app.namespace, app.name)}`,
          action: scale
        }
      ) : /* @__PURE__ */ a4("span", { class: "muted", children: [
        "each ",
        each
      ] })
    ] })
  ] });
}
function Drawing({ app, flows }) {
  const services = app.services ?? [];
  const spots = arrange(
    [.../* @__PURE__ */ new Set([...services.map(({ name }) => name), ...flows.map(({ target }) => target)])],
    flows
  );
  let height = highest([...spots.values()], ({ y: y5 }) => y5) + BOX.height;
  const width = highest([...spots.values()], ({ x: x4 }) => x4) + BOX.width;
  const arrows = flows.flatMap((flow) => {
    const from = spots.get(flow.channel.from);
    const to = spots.get(flow.target);
    if (from === void 0 || to === void 0) return [];
    if (to.layer !== from.layer + 1) height += LANE;
    return [{ flow, ...route(from, to, height) }];
  });
  return /* @__PURE__ */ a4(Scroller, { label: "Services and their channels", children: /* @__PURE__ */ a4("div", { class: "drawing", style: { width: `${width}px`, height: `${height + 2}px` }, children: [
    /* @__PURE__ */ a4("svg", { "aria-hidden": "true", children: [
      /* @__PURE__ */ a4("marker", { id: "tip", viewBox: "0 0 8 8", refX: "5", refY: "4", markerWidth: "6", markerHeight: "6", orient: "auto", children: /* @__PURE__ */ a4("path", { d: "M0 0 8 4 0 8z" }) }),
      arrows.map(({ flow, path, x: x4, y: y5 }, index) => /* @__PURE__ */ a4("g", { class: `arrow ${flow.tone} ${flow.channel.assured ? "assured" : ""}`, children: [
        /* @__PURE__ */ a4("path", { d: path, "marker-end": "url(#tip)" }),
        /* @__PURE__ */ a4("text", { x: x4, y: y5, children: delayText(flow) })
      ] }, index))
    ] }),
    [...spots].map(([name, { x: x4, y: y5 }]) => {
      const service = services.find((it) => it.name === name);
      const style = { left: `${x4}px`, top: `${y5}px`, width: `${BOX.width}px`, height: `${BOX.height}px` };
      return /* @__PURE__ */ a4("div", { class: service ? "box" : "box foreign", style, children: service ? /* @__PURE__ */ a4(ServiceBox, { app, service }) : /* @__PURE__ */ a4($, { children: [
        /* @__PURE__ */ a4("a", { href: appLink(app.namespace, name.split("/")[0] ?? name), children: name }),
        /* @__PURE__ */ a4("span", { class: "muted", children: "another application" })
      ] }) }, name);
    })
  ] }) });
}
function lossText({ traffic }) {
  const losses = traffic.flatMap((report) => report.losses ?? []);
  const parts = [...groupBy(losses, ({ reason }) => reason)].map(([reason, cases]) => {
    const count = sum(cases, ({ connections, datagrams }) => connections + datagrams);
    return count === 0 ? words(reason) : `${words(reason)}: ${whole(count)}`;
  });
  return parts.length === 0 ? void 0 : parts.join(", ");
}
function Channels({ flows }) {
  const total = (flow, amountOf, format) => {
    const open = flow.traffic.filter((report) => !report.private);
    if (open.length === 0) return flow.traffic.length === 0 ? /* @__PURE__ */ a4(Absent, {}) : "private";
    return `${open.length < flow.traffic.length ? "at least " : ""}${format(sum(open, amountOf))}`;
  };
  return /* @__PURE__ */ a4(
    Table,
    {
      label: "Channels",
      rows: flows,
      keyOf: (_5, index) => index,
      empty: "",
      columns: [
        { title: "Channel", cell: ({ channel, target }) => `${channel.from} \u2192 ${target}` },
        { title: "State", cell: ({ tone, state }) => /* @__PURE__ */ a4(Status, { tone, children: state }) },
        { title: "Delay, one way", cell: (flow) => delayText(flow) || /* @__PURE__ */ a4(Absent, {}) },
        {
          title: "Bandwidth",
          cell: ({ channel }) => channel.assured ? `${bitRate(channel.bandwidth)} assured` : "best effort",
          rank: "minor"
        },
        {
          title: "Sent",
          cell: (flow) => total(flow, ({ sent }) => sent, bytes),
          kind: "number",
          rank: "minor"
        },
        {
          title: "Received",
          cell: (flow) => total(flow, ({ received }) => received, bytes),
          kind: "number",
          rank: "minor"
        },
        { title: "Lost", cell: (flow) => /* @__PURE__ */ a4(Prose, { text: lossText(flow) }), kind: "prose", rank: "minor" },
        {
          title: "Last problem",
          cell: ({ traffic }) => /* @__PURE__ */ a4(Prose, { text: traffic.find(({ problem }) => problem)?.problem }),
          kind: "prose",
          rank: "minor"
        }
      ]
    }
  );
}
function Services({ app }) {
  const channels = app.channels ?? [];
  const path = channels.length === 0 ? void 0 : api("/channels", { namespace: app.namespace, app: app.name });
  const traffic = useResource(path, { after: ofApp(app.namespace, app.name), everyMs: 1e4 });
  const flows = channels.map((channel) => flowOf(channel, traffic.data?.items ?? []));
  if (flows.length === 0) {
    return /* @__PURE__ */ a4(Panel, { title: "Services", children: /* @__PURE__ */ a4("div", { class: "boxes", children: app.services?.map((service) => /* @__PURE__ */ a4("div", { class: "box", children: /* @__PURE__ */ a4(ServiceBox, { app, service }) }, service.name)) }) });
  }
  return /* @__PURE__ */ a4(Panel, { title: "Services and channels", children: [
    /* @__PURE__ */ a4(Drawing, { app, flows }),
    flows.some(({ tone }) => tone === "unknown") && /* @__PURE__ */ a4(Partial, { warnings: traffic.failure ? [traffic.failure.message] : traffic.data?.warnings }),
    /* @__PURE__ */ a4(Channels, { flows })
  ] });
}

// src/screens/app/Waves.tsx
var SITES_SHOWN_MAX = 60;
var PHASE_TONE = {
  Updating: "changing",
  Soaking: "changing",
  Waiting: "idle",
  Stopped: "failed",
  Complete: "well"
};
var PROGRESS = [
  "Updated",
  "Failed",
  "Unready",
  "Updating",
  "Unknown",
  "Off",
  "WrongWindow",
  "Closed",
  "Due"
];
function sitesOf(replicas, rollout) {
  const reported = new Map(rollout?.sites?.map((site) => [site.cluster, site]));
  const served = new Set(replicas.filter(({ ready }) => ready).map(({ index }) => index));
  const present = replicas.filter(
    ({ phase, index }) => !["Lost", "Unknown"].includes(phase) || !served.has(index)
  );
  const byCluster = groupBy(present, ({ cluster }) => cluster ?? "");
  byCluster.delete("");
  const clusters = [.../* @__PURE__ */ new Set([...byCluster.keys(), ...reported.keys()])].sort(compareNames);
  const sites = clusters.map((cluster) => {
    const own = byCluster.get(cluster) ?? [];
    const generations = [...new Set(own.flatMap(({ generation }) => generation ?? []))].sort((a5, b4) => a5 - b4);
    const site = reported.get(cluster);
    if (site !== void 0) {
      const state = site.state === "Due" ? "waits for its wave" : site.state === "Closed" ? "window closed" : words(site.state);
      return { ...site, generations, tone: SITE_TONE[site.state], state, rank: PROGRESS.indexOf(site.state) };
    }
    const phase = own.find((replica) => replica.phase !== "Running")?.phase ?? "Running";
    return { cluster, generations, tone: REPLICA_TONE[phase], state: replicaState(phase), rank: 0 };
  });
  return sites.sort((a5, b4) => a5.rank - b4.rank);
}
function telling(sites) {
  const isDull = (site) => site.tone === "well" || site.tone === "idle";
  const kept = new Set(
    [...sites.filter((site) => !isDull(site)), ...sites.filter(isDull)].slice(0, SITES_SHOWN_MAX)
  );
  return sites.filter((site) => kept.has(site));
}
function Progress({ rollout }) {
  const waves = Array.from({ length: Math.min(rollout.waves, 20) }, (_5, index) => index + 1);
  const toneOf4 = (wave) => {
    if (wave < rollout.wave || rollout.phase === "Complete") return "well";
    return wave === rollout.wave ? PHASE_TONE[rollout.phase] : "idle";
  };
  return /* @__PURE__ */ a4("p", { class: "progress", children: [
    /* @__PURE__ */ a4(Status, { tone: PHASE_TONE[rollout.phase], children: words(rollout.phase) }),
    /* @__PURE__ */ a4("span", { class: "waves", "aria-hidden": "true", children: waves.map((wave) => /* @__PURE__ */ a4("span", { class: `paint ${toneOf4(wave)}` }, wave)) }),
    /* @__PURE__ */ a4("span", { class: "muted", children: [
      rollout.wave > 0 && `wave ${rollout.wave} of ${rollout.waves}, `,
      whole(rollout.clustersUpdated),
      " of ",
      counted(rollout.clusters, "cluster"),
      " on generation",
      " ",
      rollout.generation
    ] })
  ] });
}
function ServiceRow({ name, sites, rollout }) {
  const shown = telling(sites);
  return /* @__PURE__ */ a4("div", { class: "rollout", children: [
    /* @__PURE__ */ a4("h3", { children: name }),
    /* @__PURE__ */ a4("div", { children: [
      rollout && /* @__PURE__ */ a4(Progress, { rollout }),
      rollout && rollout.phase !== "Complete" && /* @__PURE__ */ a4("p", { children: /* @__PURE__ */ a4(Prose, { text: rollout.message }) }),
      /* @__PURE__ */ a4("div", { class: "sites", children: [
        shown.map(({ cluster, generations, tone, state, message, opensAt }) => /* @__PURE__ */ a4("a", { class: `site ${tone}`, href: clusterLink(cluster), title: message, children: [
          /* @__PURE__ */ a4(Glyph, { tone }),
          /* @__PURE__ */ a4("strong", { children: cluster }),
          /* @__PURE__ */ a4("span", { children: [
            generations.length > 0 && `generation ${generations.join(" \u2192 ")}, `,
            state,
            opensAt != null && /* @__PURE__ */ a4($, { children: [
              " ",
              "until ",
              /* @__PURE__ */ a4(Time, { at: opensAt })
            ] })
          ] })
        ] }, cluster)),
        shown.length < sites.length && /* @__PURE__ */ a4("span", { class: "muted", children: [
          "and ",
          counted(sites.length - shown.length, "more cluster")
        ] }),
        sites.length === 0 && /* @__PURE__ */ a4("span", { class: "muted", children: "in no cluster" })
      ] })
    ] })
  ] });
}
function Waves({ app, replicas }) {
  const byService = groupBy(replicas, ({ service }) => service);
  return /* @__PURE__ */ a4(Panel, { title: "Versions by cluster", children: [
    app.rolledBack && /* @__PURE__ */ a4(Notice, { tone: "warning", children: [
      "Generation ",
      app.rolledBack.failedGeneration,
      " has failed, and generation",
      " ",
      app.rolledBack.restoredGeneration,
      " was restored: ",
      /* @__PURE__ */ a4(Prose, { text: app.rolledBack.reason })
    ] }),
    app.services?.map(({ name }) => {
      const rollout = app.rollouts?.find(({ service }) => service === name);
      return /* @__PURE__ */ a4(
        ServiceRow,
        {
          name,
          rollout,
          sites: sitesOf(byService.get(name) ?? [], rollout)
        },
        name
      );
    })
  ] });
}

// src/screens/app/Overview.tsx
function useReplicas({ namespace, name }) {
  return useResource(api("/replicas", { namespace, app: name }), {
    after: ofApp(namespace, name),
    everyMs: 5e3
  });
}
function ReplicaState({ replica }) {
  const isScheduled = replica.nextRunAt != null && replica.phase !== "Failed";
  if (replica.phase === "Starting" && replica.restarts > 0) return /* @__PURE__ */ a4(Status, { tone: "warning", children: "restarting" });
  return /* @__PURE__ */ a4(Status, { tone: isScheduled ? "idle" : REPLICA_TONE[replica.phase], children: [
    isScheduled ? "scheduled" : replicaState(replica.phase),
    replica.stale && replica.phase !== "Lost" && ", stale"
  ] });
}
var isSettled = ({ phase }) => phase === "Running" || phase === "Finished";
function Replicas({ replicas }) {
  return /* @__PURE__ */ a4(
    Table,
    {
      label: "Replicas",
      rows: replicas.toSorted((a5, b4) => Number(isSettled(a5)) - Number(isSettled(b4))),
      keyOf: ({ service, index, token }) => `${service} ${index} ${token}`,
      empty: "It has no replica.",
      columns: [
        { title: "Replica", cell: (row) => /* @__PURE__ */ a4("a", { href: placementLink(row), children: `${row.service}-${row.index}` }) },
        { title: "State", cell: (row) => /* @__PURE__ */ a4(ReplicaState, { replica: row }) },
        { title: "Node", cell: (row) => /* @__PURE__ */ a4(Place, { cluster: row.cluster, node: row.node }) },
        { title: "Since", cell: ({ since }) => /* @__PURE__ */ a4(Since, { at: since }), rank: "minor" },
        {
          title: "Generation",
          cell: ({ generation }) => generation ?? /* @__PURE__ */ a4(Absent, {}),
          kind: "number",
          rank: "minor"
        },
        { title: "Restarts", cell: ({ restarts }) => restarts, kind: "number", rank: "minor" },
        { title: "Details", cell: ({ message }) => /* @__PURE__ */ a4(Prose, { text: message }), kind: "prose", rank: "minor" },
        {
          title: "Decision",
          cell: (row) => /* @__PURE__ */ a4("a", { href: placementLink(row), children: row.node == null ? "Why not placed?" : "Why here?" }),
          kind: "buttons",
          rank: "minor"
        }
      ]
    }
  );
}
function dataOf(services) {
  return services.flatMap(({ name, data }) => data ? [{ name, volumes: data.volumes }] : []);
}
function Intents({ app }) {
  return /* @__PURE__ */ a4("details", { class: "panel", children: [
    /* @__PURE__ */ a4("summary", { children: "Intents, and what each does" }),
    /* @__PURE__ */ a4(Facts, { children: [
      app.intents?.map(({ field, value, effect }) => /* @__PURE__ */ a4(Fact, { name: field, children: [
        /* @__PURE__ */ a4("strong", { children: value }),
        " ",
        /* @__PURE__ */ a4("span", { class: "muted", children: /* @__PURE__ */ a4(Prose, { text: effect }) })
      ] }, field)),
      dataOf(app.services ?? []).map(({ name, volumes }) => /* @__PURE__ */ a4(Fact, { name: `data of ${name}`, children: volumes }, name))
    ] })
  ] });
}
function Owner({ object: { namespace, name, bypass } }) {
  return /* @__PURE__ */ a4(Panel, { title: "Owner", note: "Change or delete the application there.", children: /* @__PURE__ */ a4(Facts, { children: [
    /* @__PURE__ */ a4(Fact, { name: "CodecoApp in Kubernetes", children: `${namespace}/${name}` }),
    bypass != null && /* @__PURE__ */ a4(Fact, { name: "Bypassed", children: bypass })
  ] }) });
}
function Overview({ app }) {
  const replicas = useReplicas(app);
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Services, { app }),
    /* @__PURE__ */ a4(Exposed, { app }),
    /* @__PURE__ */ a4(Waves, { app, replicas: replicas.data?.items ?? [] }),
    /* @__PURE__ */ a4(Panel, { title: "Replicas", children: /* @__PURE__ */ a4(Loaded, { resource: replicas, children: ({ items }) => /* @__PURE__ */ a4(Replicas, { replicas: items }) }) }),
    /* @__PURE__ */ a4(Images, { app }),
    app.object && /* @__PURE__ */ a4(Owner, { object: app.object }),
    /* @__PURE__ */ a4(Intents, { app })
  ] });
}

// src/screens/app/Logs.tsx
var FOLLOWED_MAX = 16;
var REQUESTS_AT_ONCE = 2;
var POLL_MS = 1e3;
var RETRY_MS3 = 5e3;
var LINES_SHOWN_MAX = 1e3;
var nameOf = ({ service, index }) => `${service}-${index}`;
function routesOf(replica, container, stop) {
  const { namespace, app, service, index } = replica;
  const name = { namespace, app, service, index };
  return {
    async tail(tailBytes, mark) {
      const path = api("/logs/{namespace}/{app}/{service}/{index}", name);
      const query = `${queryString({ container, tailBytes })}&after=${encodeURIComponent(mark)}`;
      const response = await send(path + query, { signal: withDeadline(stop) });
      return new Uint8Array(await response.arrayBuffer());
    },
    page: (query) => read(api("/logs/{namespace}/{app}/{service}/{index}/page", { ...name, container, ...query }), stop)
  };
}
async function readMore(replica, container, reader, stop) {
  if (performance.now() < reader.retryAt) return [];
  const lines = [];
  try {
    await reader.log.read(routesOf(replica, container, stop), lines);
    reader.failure = void 0;
  } catch (error) {
    reader.failure = asFailure(error).message;
    reader.retryAt = performance.now() + RETRY_MS3;
  }
  return lines;
}
function useLogs(replicas, container, part) {
  const [state, setState] = s2({ warnings: [] });
  const followed = _2(replicas);
  followed.current = replicas;
  y2(() => {
    const stop = new AbortController();
    const readers = /* @__PURE__ */ new Map();
    const readerOf = (replica) => {
      const reader = readers.get(nameOf(replica)) ?? { log: new LogReader(part), retryAt: 0 };
      readers.set(nameOf(replica), reader);
      return reader;
    };
    let lines = [];
    let nextId = 0;
    async function follow2() {
      for (; !stop.signal.aborted; await pause(POLL_MS, stop.signal)) {
        if (document.hidden) continue;
        const logs = followed.current.map((replica) => ({
          replica,
          source: nameOf(replica),
          lines: []
        }));
        const unread = logs.values();
        const work = async () => {
          for (const log of unread)
            log.lines = await readMore(log.replica, container, readerOf(log.replica), stop.signal);
        };
        await Promise.all(Array.from({ length: REQUESTS_AT_ONCE }, work));
        const fresh = merged(logs).map((line) => ({ ...line, id: nextId++ }));
        if (fresh.length > 0) lines = [...lines, ...fresh].slice(-LINES_MAX);
        const warnings = followed.current.flatMap((replica) => {
          const { failure, log } = readerOf(replica);
          return [...failure ? [failure] : [], ...log.notes].map((text) => `${nameOf(replica)}: ${text}`);
        });
        if (!stop.signal.aborted) setState({ lines, warnings });
      }
    }
    void follow2();
    return () => stop.abort();
  }, [container, part]);
  return state;
}
function Lines({ lines, sources }) {
  const box = _2(null);
  const isAtEnd = _2(true);
  d2(() => {
    if (isAtEnd.current) box.current?.scrollTo(0, box.current.scrollHeight);
  });
  const scrolled = ({ currentTarget: it }) => {
    isAtEnd.current = it.scrollHeight - it.scrollTop - it.clientHeight < 40;
  };
  return /* @__PURE__ */ a4(
    "div",
    {
      ref: box,
      class: "log",
      role: "log",
      "aria-label": "Lines of the logs",
      "aria-live": "off",
      tabIndex: 0,
      onScroll: scrolled,
      children: lines.map(({ id, source, text }) => /* @__PURE__ */ a4("div", { children: [
        /* @__PURE__ */ a4("span", { class: "from", children: [
          /* @__PURE__ */ a4("span", { class: `swatch shade-${Math.max(0, sources.indexOf(source)) % SHADES}` }),
          source
        ] }),
        /* @__PURE__ */ a4("span", { children: text })
      ] }, id))
    }
  );
}
function MergedLog({ replicas, part }) {
  const followed = replicas.slice(0, FOLLOWED_MAX);
  const { lines, warnings } = useLogs(followed, address.value.query.container?.trim(), part);
  const text = searchText()?.toLowerCase() ?? "";
  const matching = (lines ?? []).filter((line) => line.text.toLowerCase().includes(text));
  const nothing = part.value === "" ? "Nothing has been written yet." : "This part of the logs has no line.";
  const left2 = replicas.length - followed.length;
  const cut = left2 > 0 ? [`${counted(left2, "more replica")} not shown: choose a service or a replica`] : [];
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Partial, { warnings: [...cut, ...warnings] }),
    lines === void 0 && /* @__PURE__ */ a4("p", { class: "empty loading", "aria-busy": "true", children: "Loading\u2026" }),
    lines?.length === 0 && /* @__PURE__ */ a4(Empty, { children: replicas.length === 0 ? "No replica is on a node that answers." : nothing }),
    lines !== void 0 && lines.length > 0 && /* @__PURE__ */ a4($, { children: [
      matching.length === 0 ? /* @__PURE__ */ a4(Empty, { children: "No line has this text." }) : /* @__PURE__ */ a4(Lines, { lines: matching.slice(-LINES_SHOWN_MAX), sources: followed.map(nameOf) }),
      /* @__PURE__ */ a4("p", { class: "footnote", children: [
        whole(Math.min(matching.length, LINES_SHOWN_MAX)),
        " of the last ",
        counted(lines.length, "line"),
        ". Lines that arrive together are ordered by the times that they begin with, or else by replica."
      ] })
    ] })
  ] });
}
function readable(rows) {
  const placed = rows.filter(
    ({ node, phase }) => node != null && !["Reserving", "Lost", "Unknown"].includes(phase)
  );
  const unique = [...new Map(placed.map((row) => [nameOf(row), row])).values()];
  return unique.length > FOLLOWED_MAX ? unique.sort((a5, b4) => Number(a5.ready) - Number(b4.ready)) : unique;
}
function Logs({ app }) {
  const replicas = useReplicas(app);
  const all = readable(replicas.data?.items ?? []);
  const source = address.value.query.of ?? "";
  const options = [
    { value: "", title: "all replicas" },
    ...(app.services ?? []).map(({ name }) => ({ value: `service/${name}`, title: `service ${name}` })),
    ...all.slice(0, 200).map((replica) => ({ value: nameOf(replica), title: nameOf(replica) }))
  ];
  const wanted = all.filter(
    (replica) => ["", `service/${replica.service}`, nameOf(replica)].includes(source)
  );
  const part = chosen("part", PARTS);
  const tools = /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Choice, { label: "Of", parameter: "of", options }),
    /* @__PURE__ */ a4(Choice, { label: "Show", parameter: "part", options: [...PARTS] }),
    /* @__PURE__ */ a4(TextFilter, { label: "Container, if not the first", parameter: "container" }),
    /* @__PURE__ */ a4(TextFilter, { label: "Filter by text" })
  ] });
  return /* @__PURE__ */ a4(Panel, { title: "Logs", tools, children: /* @__PURE__ */ a4(Loaded, { resource: replicas, children: () => /* @__PURE__ */ a4(MergedLog, { replicas: wanted, part }, `${source} ${part.value}`) }) });
}

// src/screens/app/differences.ts
function isRecord(value) {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
function childrenOf(value) {
  if (isRecord(value)) return new Map(Object.entries(value).map(([key, child]) => [`.${key}`, child]));
  if (!Array.isArray(value)) return void 0;
  const names = value.map((item) => isRecord(item) ? item.serviceName ?? item.name : void 0);
  const areNamed = names.every((name) => typeof name === "string") && new Set(names).size === names.length;
  return areNamed ? new Map(value.map((item, index) => [`[${names[index]}]`, item])) : void 0;
}
function differences(from, to, field = "") {
  const before = childrenOf(from);
  const after = childrenOf(to);
  const whole2 = JSON.stringify(from) === JSON.stringify(to) ? [] : [{ field: field.replace(/^\./, ""), from, to }];
  if (before === void 0 || after === void 0 || whole2.length === 0) return whole2;
  const segments = /* @__PURE__ */ new Set([...before.keys(), ...after.keys()]);
  const found = [...segments].flatMap(
    (segment) => differences(before.get(segment), after.get(segment), field + segment)
  );
  return found.length === 0 && Array.isArray(to) ? whole2 : found;
}
function splitContents(manifest) {
  if (!isRecord(manifest) || !isRecord(manifest.spec)) return { rest: manifest, digests: /* @__PURE__ */ new Map() };
  const { contents, ...spec } = manifest.spec;
  const entries = Array.isArray(contents) ? contents.filter(isRecord) : [];
  const digests = new Map(entries.map(({ kind, name, digest }) => [`${kind}/${name}`, digest]));
  return { rest: { ...manifest, spec }, digests };
}
function objectChanges(from, to) {
  const changeOf = (object) => {
    if (!from.has(object)) return "now propagated";
    return to.has(object) ? "content changed" : "no longer propagated";
  };
  return [.../* @__PURE__ */ new Set([...from.keys(), ...to.keys()])].filter((object) => from.get(object) !== to.get(object)).map((object) => ({ object, change: changeOf(object) }));
}

// src/screens/app/Revisions.tsx
function Differences({ from, to }) {
  const before = splitContents(from.manifest);
  const after = splitContents(to.manifest);
  const objects = objectChanges(before.digests, after.digests);
  const found = differences(before.rest, after.rest);
  if (found.length === 0 && objects.length === 0) return /* @__PURE__ */ a4(Empty, { children: "The manifest is the same." });
  return /* @__PURE__ */ a4("ul", { class: "differences", children: [
    objects.map(({ object, change }) => /* @__PURE__ */ a4("li", { children: [
      /* @__PURE__ */ a4("code", { children: object }),
      /* @__PURE__ */ a4("span", { class: "muted", children: change })
    ] }, object)),
    found.map((difference) => /* @__PURE__ */ a4("li", { children: [
      /* @__PURE__ */ a4("code", { children: difference.field }),
      difference.from !== void 0 && /* @__PURE__ */ a4("del", { children: [
        "\u2212 ",
        JSON.stringify(difference.from)
      ] }),
      difference.to !== void 0 && /* @__PURE__ */ a4("ins", { children: [
        "+ ",
        JSON.stringify(difference.to)
      ] })
    ] }, difference.field))
  ] });
}
function History({ app }) {
  const { namespace, name } = app;
  const history2 = useResource(api("/history/{namespace}/{name}", { namespace, name }));
  const entry = (revision, index, all) => {
    const { generation, rolledBack, manifest } = revision;
    const previous = all[index - 1];
    const isPresent = index === all.length - 1;
    const back = /* @__PURE__ */ a4(
      ActionButton,
      {
        label: "Roll back to this",
        title: `Roll ${appName(namespace, name)} back to generation ${generation}`,
        action: { kind: "rollback", namespace, app: name, to: generation }
      }
    );
    return /* @__PURE__ */ a4(
      Panel,
      {
        title: `Generation ${generation}`,
        note: isPresent && "The present one.",
        tools: !isPresent && back,
        children: [
          rolledBack && rolledBack.failedGeneration !== previous?.rolledBack?.failedGeneration && /* @__PURE__ */ a4(Notice, { tone: "warning", children: [
            "An automatic rollback made it, after generation ",
            rolledBack.failedGeneration,
            " had failed:",
            " ",
            /* @__PURE__ */ a4(Prose, { text: rolledBack.reason })
          ] }),
          previous ? /* @__PURE__ */ a4(Differences, { from: previous, to: revision }) : /* @__PURE__ */ a4(Empty, { children: "This is the oldest that its home keeps." }),
          /* @__PURE__ */ a4("details", { children: [
            /* @__PURE__ */ a4("summary", { children: "Manifest" }),
            /* @__PURE__ */ a4("pre", { children: JSON.stringify(manifest, null, 2) })
          ] })
        ]
      },
      generation
    );
  };
  return /* @__PURE__ */ a4(Loaded, { resource: history2, children: ({ items }) => items.map(entry).reverse() });
}
function Revisions({ app }) {
  if (!hasRole("operator"))
    return /* @__PURE__ */ a4(NeedsRole, { needed: "operator", what: "manifests, whose variables may hold passwords" });
  return /* @__PURE__ */ a4(History, { app }, app.generation);
}

// src/screens/app/Runs.tsx
function Runs({ app: { namespace, name } }) {
  const runs = useResource(api("/runs", { namespace, app: name, limit: 200 }), {
    after: ofApp(namespace, name),
    everyMs: 1e4
  });
  return /* @__PURE__ */ a4(Panel, { title: "Runs of jobs", children: /* @__PURE__ */ a4(Loaded, { resource: runs, children: ({ items }) => /* @__PURE__ */ a4(
    Table,
    {
      label: "Runs",
      rows: items.toReversed(),
      keyOf: (_5, index) => index,
      empty: "No job has run yet.",
      columns: [
        { title: "Job", cell: ({ service, index }) => `${service}-${index}` },
        {
          title: "Result",
          cell: ({ result }) => /* @__PURE__ */ a4(Status, { tone: RUN_TONE[result], children: words(result) })
        },
        { title: "Started", cell: ({ startedAt }) => /* @__PURE__ */ a4(Since, { at: startedAt }) },
        {
          title: "Took",
          cell: (run) => run.endedAt == null ? /* @__PURE__ */ a4(Absent, {}) : span(run.endedAt - run.startedAt),
          kind: "number"
        },
        { title: "Cause", cell: ({ trigger }) => words(trigger), rank: "minor" },
        { title: "Node", cell: ({ node }) => /* @__PURE__ */ a4("a", { href: memberLink(node), children: node }), rank: "minor" },
        {
          title: "Details",
          cell: ({ message }) => /* @__PURE__ */ a4(Prose, { text: message }),
          kind: "prose",
          rank: "minor"
        }
      ]
    }
  ) }) });
}

// src/screens/app/Scaling.tsx
var TICKS = 5;
var LINES = [
  { name: "Load", shade: 0 },
  { name: "Forecast", shade: 2 },
  { name: "What the replicas can serve", shade: 1 }
];
function amount(signal, load) {
  if (load == null) return UNKNOWN;
  if (signal === "cpu") return cores(load * 1e3);
  if (signal === "memory") return bytes(load);
  return signal === "traffic" ? bitRate(load) : short(load);
}
function steps2(values, first, top2) {
  return values.map((value, index) => {
    if (value == null) return "";
    return `${values[index - 1] == null ? `M${first + index} ` : "V"}${(1 - value / top2).toFixed(4)}h1`;
  }).join("");
}
function Plot({ view, plot }) {
  const [pointed, setPointed] = s2();
  const past = plot.load.length;
  const width = past + plot.forecast.length;
  const capacity = plot.replicas.map((count) => count == null ? null : count * (view.perReplica ?? 1));
  const peak = highest([...plot.load, ...plot.forecast, ...capacity], (value) => value ?? 0);
  const top2 = 1.12 * peak || 1;
  const timeOf2 = (index) => clockTime(plot.now + (index - past) * plot.spanMs, plot.now);
  const describe = (index) => {
    if (index >= past)
      return `${timeOf2(index)}: ${amount(view.signal, plot.forecast[index - past])} expected`;
    const count = plot.replicas[index];
    const replicas = count == null ? "" : `, ${counted(count, "replica")}`;
    return `${timeOf2(index)}: ${amount(view.signal, plot.load[index])}${replicas}`;
  };
  const point = (event) => {
    const box = event.currentTarget.getBoundingClientRect();
    const at = Math.floor(width * (event.clientX - box.left) / box.width);
    setPointed(Math.min(width - 1, Math.max(0, at)));
  };
  const most = highest(plot.replicas, (count) => count ?? 0);
  return /* @__PURE__ */ a4("figure", { class: "series scaling", children: [
    /* @__PURE__ */ a4("figcaption", { children: [
      /* @__PURE__ */ a4(Legend, { entries: LINES }),
      /* @__PURE__ */ a4("span", { children: pointed === void 0 ? "The forecast begins at the dotted line" : describe(pointed) })
    ] }),
    /* @__PURE__ */ a4("div", { class: "canvas", onPointerMove: point, onPointerLeave: () => setPointed(void 0), children: [
      /* @__PURE__ */ a4("svg", { class: "area", viewBox: `0 0 ${width} 1`, preserveAspectRatio: "none", "aria-hidden": "true", children: [
        /* @__PURE__ */ a4("path", { class: "line shade-1", d: steps2(capacity, 0, top2) }),
        /* @__PURE__ */ a4("path", { class: "line shade-0", d: steps2(plot.load, 0, top2) }),
        /* @__PURE__ */ a4("path", { class: "line shade-2", d: steps2(plot.forecast, past, top2) })
      ] }),
      most > 0 && /* @__PURE__ */ a4("div", { class: "level", style: { bottom: length(most * (view.perReplica ?? 1) / top2) }, children: /* @__PURE__ */ a4("span", { children: [
        counted(most, "replica"),
        ", ",
        amount(view.signal, most * (view.perReplica ?? 1))
      ] }) }),
      /* @__PURE__ */ a4("div", { class: "cursor present", style: { left: length(past / width) } }),
      pointed !== void 0 && /* @__PURE__ */ a4("div", { class: "cursor", style: { left: length((pointed + 0.5) / width) } })
    ] }),
    /* @__PURE__ */ a4("div", { class: "ticks", "aria-hidden": "true", children: Array.from({ length: TICKS }, (_5, tick2) => /* @__PURE__ */ a4("span", { children: timeOf2(tick2 * width / TICKS) }, tick2)) })
  ] });
}
function Scaler({ view }) {
  const { limits, problem, signal } = view;
  return /* @__PURE__ */ a4(Panel, { title: `${view.service} in ${view.cluster}`, children: [
    /* @__PURE__ */ a4("p", { children: [
      /* @__PURE__ */ a4("strong", { children: [
        counted(view.replicas, "replica"),
        ":"
      ] }),
      " ",
      /* @__PURE__ */ a4(Prose, { text: view.reason }),
      "."
    ] }),
    problem && /* @__PURE__ */ a4(Notice, { tone: "warning", children: /* @__PURE__ */ a4(Prose, { text: problem.message }) }),
    view.plot && /* @__PURE__ */ a4(Plot, { view, plot: view.plot }),
    /* @__PURE__ */ a4(Facts, { children: [
      /* @__PURE__ */ a4(Fact, { name: "Ready", children: view.ready }),
      /* @__PURE__ */ a4(Fact, { name: "Limits", children: [
        limits.min,
        " to ",
        limits.max
      ] }),
      /* @__PURE__ */ a4(Fact, { name: `Load by ${signal}`, children: view.private ? "private" : amount(signal, view.load) }),
      /* @__PURE__ */ a4(Fact, { name: "Aim for a replica", children: [
        view.targetPercent,
        " % of ",
        amount(signal, view.perReplica)
      ] }),
      /* @__PURE__ */ a4(Fact, { name: "A start takes", children: view.startMs == null ? UNKNOWN : span(view.startMs) }),
      /* @__PURE__ */ a4(Fact, { name: "Mode", children: view.rule == null ? view.mode : `${view.mode}, by the rule ${view.rule}` })
    ] })
  ] });
}
function OfService({ app: { namespace, name }, service }) {
  const scalers = useResource(
    api("/scalers/{namespace}/{app}/{service}", { namespace, app: name, service }),
    {
      after: ofApp(namespace, name),
      everyMs: 5e3
    }
  );
  return /* @__PURE__ */ a4(Loaded, { resource: scalers, children: ({ items }) => items.length === 0 ? /* @__PURE__ */ a4(Empty, { children: [
    "No cluster scales ",
    service,
    " now."
  ] }) : items.map((view) => /* @__PURE__ */ a4(Scaler, { view }, view.cluster)) });
}
function Scaling({ app }) {
  const scaled2 = (app.services ?? []).filter(({ autoscale }) => autoscale != null);
  if (scaled2.length === 0) return /* @__PURE__ */ a4(Empty, { children: "No service of this application has autoscale." });
  return /* @__PURE__ */ a4($, { children: scaled2.map(({ name }) => /* @__PURE__ */ a4(OfService, { app, service: name }, name)) });
}

// src/screens/Weeks.tsx
var DAYS = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
var MEBIBYTE = 1 << 20;
function hourName(hour) {
  return `${DAYS[Math.floor(hour / 24)]} ${String(hour % 24).padStart(2, "0")}:00 UTC`;
}
function Week({ service }) {
  const { week, requested, recommended, notes = [] } = service;
  if (week == null && (service.privateIn ?? []).length > 0)
    return /* @__PURE__ */ a4(Empty, { children: "It runs in private clusters." });
  if (week == null) return /* @__PURE__ */ a4(Empty, { children: "Nothing was measured in the last week." });
  const levels = (resource) => [
    { name: "requested", value: requested[resource] },
    { name: "recommended", value: recommended?.[resource] ?? 0 }
  ].filter(({ value }) => value > 0);
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4("div", { class: "halves", children: [
      /* @__PURE__ */ a4(
        Series,
        {
          title: "CPU",
          values: week.hourlyCpu,
          format: cores,
          nameOf: hourName,
          ticks: DAYS,
          levels: levels("cpu")
        }
      ),
      /* @__PURE__ */ a4(
        Series,
        {
          title: "Memory",
          values: week.hourlyMemoryMib.map((mebibytes) => mebibytes * MEBIBYTE),
          format: bytes,
          nameOf: hourName,
          ticks: DAYS,
          levels: levels("memory")
        }
      )
    ] }),
    /* @__PURE__ */ a4("p", { class: "footnote", children: [
      week.hoursMeasured < week.hourlyCpu.length && `Measured: ${counted(week.hoursMeasured, "hour")} of the week. The others repeat the highest comparable one. `,
      notes.map((note) => /* @__PURE__ */ a4("span", { children: /* @__PURE__ */ a4(Prose, { text: `${capitalised(note)}. ` }) }, note))
    ] })
  ] });
}

// src/screens/app/Use.tsx
function Live({ copies, isPrivate: isPrivate2 }) {
  const against = (resource) => {
    const format = resource === "cpu" ? cores : bytes;
    const top2 = highest(
      copies,
      ({ used, requested }) => Math.max(used?.[resource] ?? 0, requested[resource])
    );
    return ({ used, requested }) => /* @__PURE__ */ a4("span", { class: "room", children: [
      /* @__PURE__ */ a4("span", { class: "bullet", "aria-hidden": "true", children: [
        /* @__PURE__ */ a4("span", { class: "requested", style: { width: length(requested[resource] / top2) } }),
        /* @__PURE__ */ a4("span", { class: "used", style: { width: length((used?.[resource] ?? 0) / top2) } })
      ] }),
      /* @__PURE__ */ a4("span", { children: [
        used == null ? "not measured" : format(used[resource]),
        " ",
        /* @__PURE__ */ a4("span", { class: "muted", children: [
          "of ",
          format(requested[resource])
        ] })
      ] })
    ] });
  };
  const promise = ({ promised, requested }) => promised.cpu === requested.cpu && promised.memory === requested.memory ? "as requested" : `${cores(promised.cpu)}, ${bytes(promised.memory)}`;
  const limits = ({ memoryKills, throttledShare }) => {
    if (memoryKills) return /* @__PURE__ */ a4(Status, { tone: "failed", children: [
      "killed for memory \xD7",
      memoryKills
    ] });
    return (throttledShare ?? 0) >= 0.01 ? /* @__PURE__ */ a4(Status, { tone: "warning", children: [
      "throttled by ",
      percent(throttledShare)
    ] }) : /* @__PURE__ */ a4(Absent, { meaning: "none" });
  };
  return /* @__PURE__ */ a4(
    Table,
    {
      label: "Usage of replicas",
      rows: copies,
      keyOf: (_5, index) => index,
      empty: isPrivate2 ? "It runs in private clusters." : "No node reports a replica of it.",
      columns: [
        { title: "Replica", cell: ({ service, index }) => `${service}-${index}` },
        { title: "Node", cell: (copy) => /* @__PURE__ */ a4(Place, { cluster: copy.cluster, node: copy.node }), rank: "minor" },
        { title: "CPU", cell: against("cpu"), kind: "plot" },
        { title: "Memory", cell: against("memory"), kind: "plot" },
        { title: "Reserved", cell: promise, rank: "minor" },
        { title: "At a limit", cell: limits, rank: "minor" }
      ]
    }
  );
}
function consumed({ microjoules, micrograms, microjoulesWithoutIntensity }) {
  if (microjoulesWithoutIntensity >= microjoules) return energy(microjoules);
  return `${energy(microjoules)}, ${microjoulesWithoutIntensity > 0 ? "at least " : ""}${carbon(micrograms)} CO\u2082e`;
}
function Energy({ app }) {
  const { used = [], unknownOn = [], privateIn = [], services = {}, lastDay } = app.energy ?? {};
  if (used.length === 0 && privateIn.length > 0) return /* @__PURE__ */ a4(Empty, { children: "It runs in private clusters." });
  if (used.length === 0) return /* @__PURE__ */ a4(Empty, { children: "No node has reported energy for it." });
  const rows = Object.entries(services).map(([name, it]) => ({
    name,
    amount: it.microjoules,
    text: consumed(it),
    isMain: true
  }));
  return /* @__PURE__ */ a4("div", { class: "halves", children: [
    /* @__PURE__ */ a4(Facts, { children: [
      /* @__PURE__ */ a4(Fact, { name: "Since it was applied", children: [
        unknownOn.length + privateIn.length > 0 && "at least ",
        energy(sum(used, ({ microjoules }) => microjoules))
      ] }),
      lastDay && /* @__PURE__ */ a4(Fact, { name: "In the last day", children: consumed(lastDay) }),
      /* @__PURE__ */ a4(Fact, { name: "Source", children: used.map(({ source }) => source === "curve" ? "estimated from load" : source).join(", ") }),
      privateIn.length > 0 && /* @__PURE__ */ a4(Fact, { name: "Private in", children: /* @__PURE__ */ a4(Names, { names: privateIn.map((name) => ({ name })) }) }),
      unknownOn.length > 0 && /* @__PURE__ */ a4(Fact, { name: "Unknown on", children: /* @__PURE__ */ a4(Names, { names: unknownOn.map((name) => ({ name })) }) })
    ] }),
    /* @__PURE__ */ a4(Bars, { rows })
  ] });
}
function Use({ app }) {
  const about = { namespace: app.namespace, app: app.name };
  const usage = useResource(api("/usage", about), { everyMs: 5e3 });
  const weeks = useResource(api("/recommendations", about), { everyMs: 15e3 });
  const isPrivate2 = (app.energy?.privateIn ?? []).length > 0;
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(
      Panel,
      {
        title: "Current usage",
        note: "The thin bar is what a replica uses, and the wide one what it requests.",
        children: /* @__PURE__ */ a4(Loaded, { resource: usage, children: ({ items }) => /* @__PURE__ */ a4(Live, { copies: items, isPrivate: isPrivate2 }) })
      }
    ),
    /* @__PURE__ */ a4(Panel, { title: "Energy", children: /* @__PURE__ */ a4(Energy, { app }) }),
    /* @__PURE__ */ a4(Panel, { title: "Learned weeks", note: "The peak of one replica in each hour.", children: /* @__PURE__ */ a4(Loaded, { resource: weeks, children: ({ items }) => items.map((service) => /* @__PURE__ */ a4("div", { class: "inset", children: [
      /* @__PURE__ */ a4("h3", { children: service.service }),
      /* @__PURE__ */ a4(Week, { service })
    ] }, service.service)) }) })
  ] });
}

// src/screens/app/Application.tsx
function AppEvents({ app: { namespace, name } }) {
  const events = useResource(api("/events", { namespace, app: name, limit: 200 }), {
    after: ofApp(namespace, name),
    everyMs: 15e3
  });
  return /* @__PURE__ */ a4(Panel, { title: "Events", children: /* @__PURE__ */ a4(Loaded, { resource: events, children: ({ items }) => /* @__PURE__ */ a4(EventTable, { events: items }) }) });
}
var TABS = [
  { title: "Overview", path: void 0, View: Overview },
  { title: "Logs", path: "logs", View: Logs },
  { title: "Usage and energy", path: "use", View: Use },
  { title: "Scaling", path: "scaling", View: Scaling },
  { title: "Runs", path: "runs", View: Runs },
  { title: "Revisions", path: "revisions", View: Revisions },
  { title: "Events", path: "events", View: AppEvents }
];
var hasJobs = (app) => app?.services?.some(({ job }) => job != null) ?? false;
var isScaled = (app) => app?.services?.some((it) => it.autoscale != null) ?? false;
var listsProblems = (row) => moment.value === void 0 && (row.problems?.length ?? 0) > 0;
function State({ row }) {
  const ready = `${whole(row.replicasReady)} of ${counted(row.replicasWanted, "replica")} ready`;
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Status, { tone: APP_TONE[row.health], children: words(row.health) }),
    row.since != null && /* @__PURE__ */ a4($, { children: [
      " ",
      "since ",
      /* @__PURE__ */ a4(Since, { at: row.since })
    ] }),
    row.message && !listsProblems(row) && /* @__PURE__ */ a4(Prose, { text: `: ${row.message}` }),
    ". Generation ",
    row.generation,
    row.replicasWanted > 0 && `, ${ready}`,
    "."
  ] });
}
function Problems({ row }) {
  if (!listsProblems(row)) return null;
  return /* @__PURE__ */ a4($, { children: row.problems?.map(({ reason, service, message, detail, next }, index) => /* @__PURE__ */ a4(
    Notice,
    {
      tone: index === 0 && row.health === "Failed" ? "failed" : "warning",
      children: [
        /* @__PURE__ */ a4("strong", { children: [
          reason,
          ":"
        ] }),
        " ",
        /* @__PURE__ */ a4(Prose, { text: detail == null ? `${message}.` : `${message}: ${detail}.` }),
        next != null && /* @__PURE__ */ a4($, { children: [
          " ",
          /* @__PURE__ */ a4("strong", { children: "Next step:" }),
          " ",
          /* @__PURE__ */ a4(Prose, { text: next })
        ] })
      ]
    },
    `${reason} ${service}`
  )) });
}
function Actions({ app }) {
  const target = { namespace: app.namespace, app: app.name };
  const name = appName(app.namespace, app.name);
  return /* @__PURE__ */ a4($, { children: [
    hasJobs(app) && /* @__PURE__ */ a4(
      ActionButton,
      {
        label: "Run jobs",
        title: `Run the jobs of ${name}`,
        action: { kind: "run", ...target }
      }
    ),
    /* @__PURE__ */ a4(ActionButton, { label: "Restart", title: `Restart ${name}`, action: { kind: "restart", ...target } }),
    app.generation > 1 && /* @__PURE__ */ a4(
      ActionButton,
      {
        label: "Roll back",
        title: `Roll back ${name}`,
        action: { kind: "rollback", ...target }
      }
    )
  ] });
}
function Application({ namespace, app, tab }) {
  const at = moment.value;
  const concerns = ofApp(namespace, app);
  const rows = useResource(api("/summary/apps", { namespace, app, at }), whileLive(concerns, 1e4));
  const apps = useResource(api("/apps", { namespace, app }), { after: concerns, everyMs: 5e3 });
  const row = rows.data?.items[0];
  const view = apps.data?.items[0];
  const current = TABS.find(({ path }) => path === tab) ?? TABS[0];
  const isOffered = (path) => (path !== "runs" || hasJobs(view)) && (path !== "scaling" || isScaled(view));
  const tabs = TABS.filter(({ path }) => isOffered(path)).map(({ title, path }) => ({
    title,
    href: appLink(namespace, app, path),
    isCurrent: title === current.title
  }));
  const isOverview = current.path === void 0;
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(
      Heading,
      {
        title: appName(namespace, app),
        trail: [{ name: "Applications", href: link(["apps"]) }],
        tone: row && APP_TONE[row.health],
        actions: view && /* @__PURE__ */ a4(Actions, { app: view }),
        children: [
          row && /* @__PURE__ */ a4(State, { row }),
          at !== void 0 && rows.data && !row && "It was not known at this time."
        ]
      }
    ),
    row && /* @__PURE__ */ a4(Problems, { row }),
    /* @__PURE__ */ a4(Tabs, { label: "Parts of the application", tabs }),
    !isOverview && current.path !== "events" && /* @__PURE__ */ a4(PresentOnly, { what: `an application's ${current.title.toLowerCase()}` }),
    isOverview && at !== void 0 ? /* @__PURE__ */ a4(ReplicaRows, { about: { namespace, app }, concerns }) : /* @__PURE__ */ a4(Loaded, { resource: apps, children: () => view ? /* @__PURE__ */ a4(current.View, { app: view }) : /* @__PURE__ */ a4(Empty, { children: [
      "No application of this name is known in ",
      namespace,
      "."
    ] }) }),
    isOverview && /* @__PURE__ */ a4(LastChanges, { about: { namespace, app }, concerns })
  ] });
}

// src/screens/decision/Refusals.tsx
var STANDINGS = {
  Chosen: { tone: "well", text: "chosen" },
  Worse: { tone: "idle", text: "fits, but worse" },
  Fits: { tone: "idle", text: "fits" },
  Refused: { tone: "warning", text: "refused" },
  NotAsked: { tone: "unknown", text: "not asked" },
  Silent: { tone: "silent", text: "unreachable" }
};
function placeOf({ cluster, node }) {
  return node == null ? { name: cluster, href: clusterLink(cluster) } : { name: `${cluster}/${node}`, href: nodeLink(cluster, node) };
}
function Refusals({ refusals }) {
  const entries = refusals.flatMap(
    (refusal) => (refusal.reasons.length === 0 ? [""] : refusal.reasons).map((reason) => ({ refusal, reason }))
  );
  const rows = [...groupBy(entries, ({ refusal, reason }) => `${refusal.standing} ${reason}`)].flatMap(
    ([key, group]) => {
      const [first] = group;
      const places = group.map(({ refusal }) => placeOf(refusal));
      return first === void 0 ? [] : [{ key, standing: first.refusal.standing, reason: first.reason, places }];
    }
  );
  return /* @__PURE__ */ a4(Panel, { title: "Left out", note: "A place is listed under every filter that it fails.", children: /* @__PURE__ */ a4(
    Table,
    {
      label: "Places that were left out",
      rows,
      keyOf: ({ key }) => key,
      empty: "No place was left out.",
      columns: [
        {
          title: "Answer",
          cell: ({ standing }) => /* @__PURE__ */ a4(Status, { tone: STANDINGS[standing].tone, children: STANDINGS[standing].text })
        },
        { title: "Reason", cell: ({ reason }) => /* @__PURE__ */ a4(Prose, { text: reason }), kind: "prose" },
        { title: "Places", cell: ({ places }) => /* @__PURE__ */ a4(Names, { names: places }), kind: "prose" }
      ]
    }
  ) });
}

// src/screens/decision/Scores.tsx
var BARS_MAX = 8;
var COMPARED_MAX = 3;
var costOf = (candidate) => sum(candidate.parts ?? [], ({ contribution }) => Math.max(0, contribution));
var textOf = (part) => part.text ?? `${short(part.raw)} ${part.unit}`;
var labelOf = (part) => part.label ?? part.name;
var partOf = (candidate, name) => candidate.parts?.find((part) => part.name === name);
function Scores({ candidates, chosen: chosen2 }) {
  const fitting = candidates.filter(({ total }) => total != null);
  fitting.sort((a5, b4) => Number(b4.name === chosen2) - Number(a5.name === chosen2));
  const shown = fitting.slice(0, BARS_MAX);
  if (shown.length === 0) return null;
  const counting = shown.flatMap(({ parts: parts2 }) => parts2 ?? []).filter(({ contribution }) => contribution !== 0);
  const parts = [...new Map(counting.map((part) => [part.name, part])).values()];
  const shadeOf = ({ name }) => parts.findIndex((part) => part.name === name);
  const top2 = highest(shown, costOf);
  const compared = shown.slice(0, COMPARED_MAX);
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4("dl", { class: "scores", children: shown.map((candidate) => /* @__PURE__ */ a4("div", { class: candidate.name === chosen2 ? "main" : void 0, children: [
      /* @__PURE__ */ a4("dt", { children: candidate.name }),
      /* @__PURE__ */ a4("dd", { children: [
        /* @__PURE__ */ a4(
          StackedBar,
          {
            total: top2,
            segments: (candidate.parts ?? []).map((part) => ({
              name: part.name,
              amount: part.contribution,
              shade: shadeOf(part),
              title: `${labelOf(part)}: ${textOf(part)}`
            }))
          }
        ),
        /* @__PURE__ */ a4("span", { children: candidate.total?.toFixed(2) })
      ] })
    ] }, candidate.name)) }),
    /* @__PURE__ */ a4("p", { class: "footnote", children: [
      shown.length > 1 && "The shortest bar is best.",
      " ",
      fitting.length > shown.length && `${whole(fitting.length - shown.length)} more would fit too.`
    ] }),
    parts.length > 0 && /* @__PURE__ */ a4(Scroller, { label: "Parts of the scores", children: /* @__PURE__ */ a4("table", { class: "compact", children: [
      /* @__PURE__ */ a4("thead", { children: /* @__PURE__ */ a4("tr", { children: [
        /* @__PURE__ */ a4("th", { scope: "col", children: "Part" }),
        compared.map(({ name }) => /* @__PURE__ */ a4("th", { scope: "col", children: name }, name))
      ] }) }),
      /* @__PURE__ */ a4("tbody", { children: parts.map((part) => /* @__PURE__ */ a4("tr", { children: [
        /* @__PURE__ */ a4("th", { scope: "row", children: [
          /* @__PURE__ */ a4("span", { class: `swatch shade-${shadeOf(part) % SHADES}` }),
          labelOf(part)
        ] }),
        compared.map((candidate) => {
          const own = partOf(candidate, part.name);
          return /* @__PURE__ */ a4("td", { title: own?.note, children: own === void 0 ? /* @__PURE__ */ a4(Absent, {}) : textOf(own) }, candidate.name);
        })
      ] }, part.name)) })
    ] }) })
  ] });
}

// src/screens/decision/Questions.tsx
var PROFILES = ["Balanced", "Latency", "Greenness", "Resilience", "Cost"];
function fittingPlaces({ cluster, node }) {
  const names = [cluster, node].flatMap((decision) => decision?.candidates ?? []).filter(({ total }) => total != null);
  return names.map(({ name }) => name);
}
function WhyNot({ replica, placement }) {
  const asked = address.value.query["why-not"] ?? "";
  const [typed, setTyped] = s2(asked);
  const [cluster, node] = asked.split("/");
  const route2 = "/placements/{namespace}/{app}/{service}/{index}/why-not";
  const answer = useResource(cluster ? api(route2, { ...replica, cluster, node }) : void 0);
  const known = /* @__PURE__ */ new Set([
    ...fittingPlaces(placement),
    ...placement.refusals.map((refusal) => placeOf(refusal).name)
  ]);
  const ask = (event) => {
    event.preventDefault();
    setQuery({ "why-not": typed.trim().replace(/^(node|cluster)\//, "") });
    answer.reload();
  };
  return /* @__PURE__ */ a4(Panel, { title: "Why not", children: [
    /* @__PURE__ */ a4("form", { class: "question", onSubmit: ask, children: [
      /* @__PURE__ */ a4(
        "input",
        {
          type: "text",
          list: "places",
          "aria-label": "A cluster, or CLUSTER/NODE",
          placeholder: "A cluster, or CLUSTER/NODE",
          autocapitalize: "off",
          required: true,
          value: typed,
          onInput: (event) => setTyped(event.currentTarget.value)
        }
      ),
      /* @__PURE__ */ a4("datalist", { id: "places", children: [...known].sort(compareNames).map((name) => /* @__PURE__ */ a4("option", { value: name }, name)) }),
      /* @__PURE__ */ a4("button", { type: "submit", children: "Ask" })
    ] }),
    /* @__PURE__ */ a4("div", { "aria-live": "polite", children: cluster ? /* @__PURE__ */ a4(Loaded, { resource: answer, children: ({ standing, sentence, reasons }) => /* @__PURE__ */ a4(Notice, { tone: STANDINGS[standing].tone, children: [
      /* @__PURE__ */ a4("p", { children: /* @__PURE__ */ a4(Prose, { text: sentence }) }),
      /* @__PURE__ */ a4("ul", { children: reasons.filter((reason) => !sentence.includes(reason)).map((reason) => /* @__PURE__ */ a4("li", { children: /* @__PURE__ */ a4(Prose, { text: reason }) }, reason)) })
    ] }) }) : /* @__PURE__ */ a4(Empty, { children: "Name any place of the fleet." }) })
  ] });
}
function WhatIf({ replica, placement }) {
  const { without } = address.value.query;
  const profile = PROFILES.find((name) => name === address.value.query.profile);
  const isAsked = profile !== void 0 || Boolean(without);
  const route2 = "/placements/{namespace}/{app}/{service}/{index}/what-if";
  const answer = useResource(isAsked ? api(route2, { ...replica, profile, without }) : void 0);
  const options = (same, values) => [
    { value: "", title: same },
    ...values.map((value) => ({ value, title: value }))
  ];
  return /* @__PURE__ */ a4(Panel, { title: "What if", children: [
    /* @__PURE__ */ a4("div", { class: "question", children: [
      /* @__PURE__ */ a4(Choice, { label: "Profile", parameter: "profile", options: options("as it is", PROFILES) }),
      /* @__PURE__ */ a4(Choice, { label: "Without", parameter: "without", options: options("nothing", fittingPlaces(placement)) })
    ] }),
    /* @__PURE__ */ a4("div", { "aria-live": "polite", children: isAsked ? /* @__PURE__ */ a4(Loaded, { resource: answer, children: ({ sentence, candidates, chosen: chosen2 }) => /* @__PURE__ */ a4($, { children: [
      /* @__PURE__ */ a4(Notice, { tone: "idle", children: /* @__PURE__ */ a4(Prose, { text: sentence }) }),
      /* @__PURE__ */ a4(Scores, { candidates, chosen: chosen2 })
    ] }) }) : /* @__PURE__ */ a4(Empty, { children: "Change the goal, or take a place away. Nothing in the fleet changes." }) })
  ] });
}

// src/screens/decision/Decision.tsx
var STEP_NAMES = {
  Bid: "Bids asked for",
  Offer: "Offered to the cluster",
  Reserve: "Capacity reserved",
  Commit: "Committed",
  Ready: "Ready"
};
function Verdict({ sentence }) {
  const [state, ...reason] = sentence.split(": ");
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4("strong", { children: state }),
    reason.length > 0 && /* @__PURE__ */ a4(Prose, { text: `: ${reason.join(": ")}` }),
    "."
  ] });
}
function Steps({ steps: steps3 }) {
  const first = steps3[0]?.at;
  if (first === void 0 || steps3.length < 2) return null;
  return /* @__PURE__ */ a4("ol", { class: "steps", "aria-label": "Steps of the placement", children: steps3.map(({ name, at, member }, index) => /* @__PURE__ */ a4("li", { children: [
    /* @__PURE__ */ a4("strong", { children: STEP_NAMES[name] }),
    /* @__PURE__ */ a4("span", { children: index === 0 ? /* @__PURE__ */ a4(Time, { at }) : `after ${span(at - first)}` }),
    member && /* @__PURE__ */ a4("span", { class: "muted", children: [
      "by ",
      member
    ] })
  ] }, name)) });
}
function Funnel({ steps: steps3, chosen: chosen2 }) {
  const widest = highest(steps3, ({ count }) => count);
  return /* @__PURE__ */ a4("ol", { class: "funnel", children: [
    steps3.map(({ label, count }) => /* @__PURE__ */ a4("li", { children: [
      /* @__PURE__ */ a4("span", { class: "column", "aria-hidden": "true", children: /* @__PURE__ */ a4("span", { style: { height: length(count / widest) } }) }),
      /* @__PURE__ */ a4("span", { children: [
        /* @__PURE__ */ a4("strong", { children: whole(count) }),
        " ",
        label
      ] })
    ] }, label)),
    /* @__PURE__ */ a4("li", { class: chosen2 === void 0 ? "result none" : "result", children: [
      /* @__PURE__ */ a4("strong", { children: chosen2 ?? "none" }),
      /* @__PURE__ */ a4("span", { children: chosen2 === void 0 ? "left" : "chosen" })
    ] })
  ] });
}
function Level({ title, decision, funnel, missing }) {
  const sentences = [...decision?.intents ?? [], ...decision?.usage ?? []];
  return /* @__PURE__ */ a4(Panel, { title, note: decision && /* @__PURE__ */ a4(Since, { at: decision.at }), children: [
    funnel.length > 0 && /* @__PURE__ */ a4(Funnel, { steps: funnel, chosen: decision?.chosen ?? void 0 }),
    decision == null ? /* @__PURE__ */ a4(Empty, { children: missing }) : /* @__PURE__ */ a4($, { children: [
      /* @__PURE__ */ a4("p", { children: /* @__PURE__ */ a4(Prose, { text: decision.reason }) }),
      /* @__PURE__ */ a4(Scores, { candidates: decision.candidates ?? [], chosen: decision.chosen }),
      sentences.length > 0 && /* @__PURE__ */ a4("details", { children: [
        /* @__PURE__ */ a4("summary", { children: "Intents and learned usage, at that time" }),
        /* @__PURE__ */ a4("ul", { children: sentences.map((sentence) => /* @__PURE__ */ a4("li", { children: /* @__PURE__ */ a4(Prose, { text: sentence }) }, sentence)) })
      ] })
    ] })
  ] });
}
function Reasons({ placement, replica }) {
  const hasCluster = placement.cluster?.chosen != null;
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Steps, { steps: placement.steps }),
    /* @__PURE__ */ a4("div", { class: "halves", children: [
      /* @__PURE__ */ a4(
        Level,
        {
          title: "Choice of the cluster",
          decision: placement.cluster,
          funnel: placement.clusterFunnel,
          missing: "No member that answers has this decision."
        }
      ),
      /* @__PURE__ */ a4(
        Level,
        {
          title: "Choice of the node",
          decision: placement.node,
          funnel: placement.nodeFunnel,
          missing: hasCluster || placement.cluster == null ? "No member that answers has this decision." : "No cluster has taken it, so no leader has chosen a node."
        }
      )
    ] }),
    /* @__PURE__ */ a4(Refusals, { refusals: placement.refusals }),
    /* @__PURE__ */ a4("div", { class: "halves", children: [
      /* @__PURE__ */ a4(WhyNot, { replica, placement }),
      /* @__PURE__ */ a4(WhatIf, { replica, placement })
    ] }),
    placement.node?.trace && /* @__PURE__ */ a4("p", { class: "footnote", children: [
      "If traces are exported, this placement's has the id ",
      /* @__PURE__ */ a4("code", { children: placement.node.trace }),
      "."
    ] })
  ] });
}
function Decision({ replica }) {
  const { namespace, app, service, index } = replica;
  const placement = useResource(api("/placements/{namespace}/{app}/{service}/{index}", replica), {
    after: ofApp(namespace, app),
    everyMs: 3e4
  });
  const trail = [
    { name: "Applications", href: link(["apps"]) },
    { name: appName(namespace, app), href: appLink(namespace, app) }
  ];
  const logs = /* @__PURE__ */ a4("a", { class: "button", href: appLink(namespace, app, "logs", { of: `${service}-${index}` }), children: "Logs" });
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Heading, { title: `The place of ${service}-${index}`, trail, actions: logs, children: placement.data && /* @__PURE__ */ a4(Verdict, { sentence: placement.data.sentence }) }),
    /* @__PURE__ */ a4(PresentOnly, { what: "decisions" }),
    /* @__PURE__ */ a4(Loaded, { resource: placement, children: (data) => /* @__PURE__ */ a4(Reasons, { placement: data, replica }) })
  ] });
}

// src/screens/Events.tsx
var LIMIT = 500;
var PERIODS = [
  { value: "1h", title: "hour", ms: HOUR_MS },
  { value: "10m", title: "10 minutes", ms: 10 * MINUTE_MS },
  { value: "1d", title: "day", ms: DAY_MS },
  { value: "7d", title: "7 days", ms: 7 * DAY_MS }
];
var SEVERITIES = [
  { value: "", title: "all" },
  { value: "Warning", title: "warnings" }
];
function useSince() {
  const { ms } = chosen("last", PERIODS);
  const at = moment.value;
  return A2(() => Math.max(0, Math.round((at ?? memberTime()) - ms)), [at, ms]);
}
function subjectFilter() {
  const { namespace, app, cluster, node } = address.value.query;
  return { namespace, app, cluster, node };
}
function isWanted({ type }) {
  return !address.value.query.type || address.value.query.type === type;
}
function Filters2() {
  const subject = Object.values(subjectFilter()).filter(Boolean).join("/");
  const everything = { namespace: void 0, app: void 0, cluster: void 0, node: void 0 };
  return /* @__PURE__ */ a4($, { children: [
    subject !== "" && /* @__PURE__ */ a4("a", { class: "chip", href: linkHere(everything), title: "Show all", children: [
      "only ",
      subject,
      " \u2715"
    ] }),
    /* @__PURE__ */ a4(Choice, { label: "Last", parameter: "last", options: [...PERIODS].sort((a5, b4) => a5.ms - b4.ms), preset: "1h" }),
    /* @__PURE__ */ a4(Choice, { label: "Show", parameter: "type", options: SEVERITIES }),
    /* @__PURE__ */ a4(TextFilter, { label: "Filter by text" })
  ] });
}
function Cut({ count }) {
  return count < LIMIT ? null : /* @__PURE__ */ a4(Empty, { children: [
    "These are the latest ",
    whole(LIMIT),
    ". Narrow the filter to see earlier ones."
  ] });
}
function Changes() {
  const since = useSince();
  const query = { ...subjectFilter(), since, until: moment.value, search: searchText(), limit: LIMIT };
  const log = useResource(api("/changes", query), whileLive(anyChange));
  return /* @__PURE__ */ a4(Panel, { title: "Changes of state", tools: /* @__PURE__ */ a4(Filters2, {}), children: /* @__PURE__ */ a4(Loaded, { resource: log, children: (data) => /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(
      ChangeList,
      {
        log: { ...data, items: data.items.filter(isWanted) },
        empty: "No such change happened in this time."
      }
    ),
    /* @__PURE__ */ a4(Cut, { count: data.items.length }),
    data.historySince != null && data.historySince > since && /* @__PURE__ */ a4(Empty, { children: [
      "The log begins at ",
      /* @__PURE__ */ a4(Time, { at: data.historySince }),
      "."
    ] })
  ] }) }) });
}
function MemberEvents() {
  const query = { ...subjectFilter(), since: useSince(), search: searchText(), limit: LIMIT };
  const events = useResource(api("/events", query), { everyMs: 15e3 });
  return /* @__PURE__ */ a4(Panel, { title: "Events of members", tools: /* @__PURE__ */ a4(Filters2, {}), children: /* @__PURE__ */ a4(Loaded, { resource: events, children: ({ items }) => /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(EventTable, { events: items.filter(isWanted) }),
    /* @__PURE__ */ a4(Cut, { count: items.length })
  ] }) }) });
}
function Trail() {
  const trail = useResource(api("/audit", { limit: LIMIT }));
  const text = searchText()?.toLowerCase() ?? "";
  const tools = /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(TextFilter, { label: "Filter by text" }),
    /* @__PURE__ */ a4("button", { type: "button", onClick: trail.reload, children: "Reload" })
  ] });
  return /* @__PURE__ */ a4(Panel, { title: "Audit trail", note: "Requests that reached the member that answers.", tools, children: /* @__PURE__ */ a4(Loaded, { resource: trail, children: ({ items }) => /* @__PURE__ */ a4(
    Table,
    {
      label: "Audit trail",
      rows: items.filter(
        ({ name, request, objects }) => [name, request, ...objects ?? []].join(" ").toLowerCase().includes(text)
      ).sort((a5, b4) => b4.at - a5.at),
      keyOf: (_5, index) => index,
      empty: "There are no such requests.",
      columns: [
        { title: "Time", cell: ({ at }) => /* @__PURE__ */ a4(Since, { at }) },
        { title: "Who", cell: ({ name }) => name ?? /* @__PURE__ */ a4(Absent, { meaning: "no valid token" }) },
        { title: "Role", cell: ({ role }) => role ?? /* @__PURE__ */ a4(Absent, {}), rank: "minor" },
        {
          title: "Request",
          cell: ({ request }) => /* @__PURE__ */ a4("code", { children: request.replace("/api/v1", "") }),
          kind: "prose"
        },
        { title: "Objects", cell: ({ objects }) => objects?.join(", "), kind: "prose" },
        {
          title: "Result",
          cell: ({ allowed, status }) => {
            if (!allowed) return /* @__PURE__ */ a4(Status, { tone: "failed", children: "refused" });
            if (status == null) return /* @__PURE__ */ a4(Status, { tone: "unknown", children: "client left" });
            return status < 400 ? /* @__PURE__ */ a4(Status, { tone: "well", children: "done" }) : /* @__PURE__ */ a4(Status, { tone: "warning", children: [
              "error ",
              status
            ] });
          }
        }
      ]
    }
  ) }) });
}
function Audit() {
  if (!hasRole("admin")) return /* @__PURE__ */ a4(NeedsRole, { needed: "admin", what: "the audit trail" });
  return isConfined() ? /* @__PURE__ */ a4(NeedsWholeFleet, { what: "the audit trail" }) : /* @__PURE__ */ a4(Trail, {});
}
var TABS2 = [
  { title: "Changes", path: void 0, View: Changes },
  { title: "Events", path: "members", View: MemberEvents },
  { title: "Audit", path: "audit", View: Audit }
];
function Events({ tab }) {
  const current = TABS2.find(({ path }) => path === tab) ?? TABS2[0];
  const tabs = TABS2.map(({ title, path }) => ({
    title,
    href: link(path === void 0 ? ["events"] : ["events", path], subjectFilter()),
    isCurrent: title === current.title
  }));
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Heading, { title: "Events", children: "What has changed, what the members have reported, and who has ordered what." }),
    /* @__PURE__ */ a4(Tabs, { label: "Records", tabs }),
    /* @__PURE__ */ a4(current.View, {})
  ] });
}

// src/screens/fleet/Attention.tsx
var CAUSES = {
  RolloutStopped: { tone: "failed", list: "apps", state: "failed" },
  RunFailed: { tone: "failed", list: "apps", state: "failed" },
  AppsAwaitData: { tone: "warning", list: "apps", state: "degraded" },
  RolledBack: { tone: "warning" },
  AppsShort: { tone: "warning", list: "apps", state: "degraded" },
  AppsWaiting: { tone: "warning", list: "apps", state: "degraded" },
  ScalingImpaired: { tone: "warning" },
  ServicesUnreachable: { tone: "warning" },
  ChannelsForbidden: { tone: "failed" },
  ClustersSilent: { tone: "silent", list: "clusters" },
  NoLead: { tone: "failed", list: "clusters", state: "degraded" },
  Braked: { tone: "failed", list: "clusters", state: "degraded" },
  NodesDown: { tone: "warning", list: "nodes", state: "down" },
  NodesNotReady: { tone: "warning", list: "nodes", state: "down" },
  CertificatesExpiring: { tone: "warning" },
  HubSilent: { tone: "silent" }
};
function Steps2({ entry }) {
  const { namespace, app } = entry.subjects[0] ?? {};
  const hasLogs = entry.cause === "RolloutStopped" || entry.cause === "RunFailed";
  if (!hasLogs || entry.count > 1 || namespace == null || app == null) return null;
  return /* @__PURE__ */ a4("div", { class: "buttons", children: [
    /* @__PURE__ */ a4("a", { class: "button", href: appLink(namespace, app, "logs"), children: "Logs" }),
    entry.cause === "RunFailed" ? /* @__PURE__ */ a4("a", { class: "button", href: appLink(namespace, app, "runs"), children: "Runs" }) : /* @__PURE__ */ a4(
      ActionButton,
      {
        label: "Roll back",
        title: `Roll back ${appName(namespace, app)}`,
        action: { kind: "rollback", namespace, app }
      }
    )
  ] });
}
function Entry({ entry }) {
  const { tone, list, state } = CAUSES[entry.cause] ?? { tone: "warning" };
  const names = entry.subjects.map((subject) => ({ name: subjectName(subject), href: subjectLink(subject) })).filter(({ href }) => href !== void 0);
  if (entry.count > entry.subjects.length && list !== void 0) {
    names.push({ name: `all ${whole(entry.count)}`, href: link([list], { state: entry.reason ?? state }) });
  }
  const [headline = "", ...details] = entry.message.split(": ");
  const only = entry.count === 1 ? names[0]?.href : void 0;
  return /* @__PURE__ */ a4("li", { children: [
    /* @__PURE__ */ a4(Glyph, { tone }),
    /* @__PURE__ */ a4("div", { children: [
      /* @__PURE__ */ a4("h3", { children: only === void 0 ? capitalised(headline) : /* @__PURE__ */ a4("a", { href: only, children: capitalised(headline) }) }),
      entry.since != null && /* @__PURE__ */ a4("p", { class: "note", children: [
        "since ",
        /* @__PURE__ */ a4(Since, { at: entry.since })
      ] }),
      details.length > 0 && /* @__PURE__ */ a4("p", { children: /* @__PURE__ */ a4(Prose, { text: details.join(": ") }) }),
      /* @__PURE__ */ a4("p", { class: "note", children: /* @__PURE__ */ a4(Prose, { text: `${capitalised(entry.next)}.` }) }),
      only === void 0 && /* @__PURE__ */ a4(Names, { names }),
      /* @__PURE__ */ a4(Steps2, { entry })
    ] })
  ] });
}
function AttentionList({ entries }) {
  return /* @__PURE__ */ a4(Panel, { title: "Needs attention", children: /* @__PURE__ */ a4("ul", { class: "attention", children: entries.map((entry, index) => /* @__PURE__ */ a4(Entry, { entry }, `${entry.cause} ${index}`)) }) });
}

// src/screens/fleet/Fleet.tsx
var CHANGES_SHOWN = 12;
function Tile({ title, href, total, shares }) {
  const [well, ...others] = shares;
  const unwell = others.filter(({ count }) => count > 0);
  return /* @__PURE__ */ a4("li", { class: "tile", children: [
    /* @__PURE__ */ a4("a", { href, children: [
      /* @__PURE__ */ a4("span", { class: "muted", children: title }),
      /* @__PURE__ */ a4("span", { children: [
        /* @__PURE__ */ a4("strong", { children: whole(well.count) }),
        " of ",
        whole(total),
        " ",
        well.state
      ] })
    ] }),
    /* @__PURE__ */ a4("span", { class: "stack", "aria-hidden": "true", children: shares.filter(({ count }) => count > 0).map(({ state, tone, count }) => /* @__PURE__ */ a4("span", { class: `paint ${tone}`, style: { width: length(count / total) } }, state)) }),
    /* @__PURE__ */ a4("span", { class: "shares", children: unwell.map(({ count, tone, state, href: href2 }) => /* @__PURE__ */ a4("a", { href: href2, children: /* @__PURE__ */ a4(Status, { tone, children: [
      whole(count),
      " ",
      state
    ] }) }, state)) })
  ] });
}
function Tiles({ counts }) {
  const share = (list, count, tone, state, filter = state) => ({
    count,
    tone,
    state,
    href: link([list], { state: filter })
  });
  return /* @__PURE__ */ a4("ul", { class: "tiles", children: [
    /* @__PURE__ */ a4(
      Tile,
      {
        title: "Clusters",
        href: link(["clusters"]),
        total: counts.clusters,
        shares: [
          share("clusters", counts.clustersWell, "well", "healthy"),
          share("clusters", counts.clustersDegraded, "warning", "degraded"),
          share("clusters", counts.clustersSilent, "silent", "unreachable"),
          share("clusters", counts.clustersUnknown, "unknown", "unknown")
        ]
      }
    ),
    /* @__PURE__ */ a4(
      Tile,
      {
        title: "Nodes",
        href: link(["nodes"]),
        total: counts.nodes,
        shares: [
          share("nodes", counts.nodesReady, "well", "ready"),
          share("nodes", counts.nodes - counts.nodesReady, "warning", "not ready or unreachable", "down")
        ]
      }
    ),
    /* @__PURE__ */ a4(
      Tile,
      {
        title: "Applications",
        href: link(["apps"]),
        total: counts.apps,
        shares: [
          share("apps", counts.appsWell, "well", "healthy"),
          share("apps", counts.appsChanging, "changing", "progressing"),
          share("apps", counts.appsShort, "warning", "degraded"),
          share("apps", counts.appsFailed, "failed", "failed"),
          share("apps", counts.appsUnknown, "unknown", "unknown")
        ]
      }
    ),
    /* @__PURE__ */ a4(
      Tile,
      {
        title: "Replicas",
        href: link(["apps"]),
        total: counts.replicasWanted,
        shares: [share("apps", counts.replicasReady, "well", "ready")]
      }
    )
  ] });
}
function verdict({ counts, attention }) {
  const isPast = moment.value !== void 0;
  if (attention.length > 0) {
    const verb = isPast ? "needed" : attention.length === 1 ? "needs" : "need";
    return { title: `${counted(attention.length, "thing")} ${verb} attention`, tone: "warning" };
  }
  const is = isPast ? "was" : "is";
  if (counts.clusters === 0)
    return { title: isPast ? "No cluster was known" : "No cluster has joined yet", tone: "idle" };
  if (counts.clustersUnknown + counts.appsUnknown > 0)
    return { title: `Part of the fleet ${is} unknown`, tone: "unknown" };
  if (counts.clustersWell < counts.clusters || counts.appsWell < counts.apps) {
    return { title: `Changes ${isPast ? "were" : "are"} in progress`, tone: "changing" };
  }
  return { title: `The fleet ${is} healthy`, tone: "well" };
}
function FirstSteps({ counts }) {
  if (counts.apps > 0 || moment.value !== void 0) return null;
  const hasClusters = counts.clusters > 0;
  return /* @__PURE__ */ a4(Panel, { title: "Next step", children: [
    /* @__PURE__ */ a4("p", { children: hasClusters ? "No application runs yet. Apply a manifest:" : "Make a token with which the first node joins:" }),
    /* @__PURE__ */ a4(
      Command,
      {
        text: hasClusters ? "codeco apply -f app.yaml" : "codeco token create --cluster NAME --founds"
      }
    )
  ] });
}
function Overview2({ fleet }) {
  const changes = { items: fleet.changes.slice(0, CHANGES_SHOWN), gaps: [], warnings: [] };
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Heading, { ...verdict(fleet) }),
    fleet.gap && /* @__PURE__ */ a4(Notice, { tone: "silent", children: [
      "Nothing was logged from ",
      /* @__PURE__ */ a4(Time, { at: fleet.gap.from }),
      " until ",
      /* @__PURE__ */ a4(Time, { at: fleet.gap.to }),
      ". This is the fleet as it was before."
    ] }),
    /* @__PURE__ */ a4(Tiles, { counts: fleet.counts }),
    /* @__PURE__ */ a4(FirstSteps, { counts: fleet.counts }),
    /* @__PURE__ */ a4("div", { class: fleet.attention.length > 0 ? "columns fleet troubled" : "columns fleet", children: [
      fleet.attention.length > 0 && /* @__PURE__ */ a4(AttentionList, { entries: fleet.attention }),
      /* @__PURE__ */ a4(ClusterMap, { cells: fleet.clusters }),
      /* @__PURE__ */ a4(Panel, { title: "Last changes", tools: /* @__PURE__ */ a4("a", { href: link(["events"]), children: "All changes" }), children: /* @__PURE__ */ a4(ChangeList, { log: changes, empty: "Nothing has changed." }) })
    ] })
  ] });
}
function Fleet() {
  return /* @__PURE__ */ a4(Loaded, { resource: useSummary(), children: (fleet) => /* @__PURE__ */ a4(Overview2, { fleet }) });
}

// src/screens/Learning.tsx
var APPS_OF_A_PAGE = 50;
var MODEL_STATES = {
  Off: { tone: "idle", text: "off" },
  NoModel: { tone: "idle", text: "no model yet" },
  Shadow: { tone: "changing", text: "on trial" },
  Active: { tone: "well", text: "in use" },
  Learner: { tone: "idle", text: "learner" }
};
var nameOf2 = ({ namespace, app, service }) => `${appName(namespace, app)}/${service}`;
function Advice({ services }) {
  const advised = services.filter(({ recommended }) => recommended != null);
  if (advised.length === 0) return /* @__PURE__ */ a4($, { children: "Requests are recommended once a service has been measured for a week." });
  const total = (side) => {
    const cpu = sum(advised, (service) => service[side].cpu);
    const memory = sum(advised, (service) => service[side].memory);
    return [cpu > 0 && cores(cpu), memory > 0 && bytes(memory)].filter(Boolean).join(" and ") || "nothing";
  };
  return /* @__PURE__ */ a4($, { children: [
    "The recommended requests of ",
    counted(advised.length, "service"),
    " would free ",
    total("frees"),
    ", and add",
    " ",
    total("adds"),
    ". ",
    /* @__PURE__ */ a4("code", { children: "codeco recommend" }),
    " prints them."
  ] });
}
function Services2({ services }) {
  const shown = services.find((service) => nameOf2(service) === address.value.query.service) ?? services.find(({ week }) => week != null);
  return /* @__PURE__ */ a4($, { children: [
    shown && /* @__PURE__ */ a4("div", { class: "inset", children: [
      /* @__PURE__ */ a4("h3", { children: /* @__PURE__ */ a4("a", { href: appLink(shown.namespace, shown.app, "use"), children: nameOf2(shown) }) }),
      /* @__PURE__ */ a4(Week, { service: shown })
    ] }),
    /* @__PURE__ */ a4(
      Table,
      {
        label: "Services",
        rows: services,
        keyOf: nameOf2,
        isChosen: (service) => service === shown,
        empty: "There is no application to learn from.",
        columns: [
          { title: "Service", cell: (row) => /* @__PURE__ */ a4("a", { href: linkHere({ service: nameOf2(row) }), children: nameOf2(row) }) },
          {
            title: "CPU over the week",
            cell: ({ week }) => week?.hoursMeasured ? /* @__PURE__ */ a4(Sparkline, { values: week.hourlyCpu }) : /* @__PURE__ */ a4(Absent, {})
          },
          {
            title: "Hours measured",
            cell: ({ week }) => whole(week?.hoursMeasured ?? 0),
            kind: "number",
            rank: "minor"
          },
          {
            title: "Requested",
            cell: ({ requested }) => `${cores(requested.cpu)}, ${bytes(requested.memory)}`,
            rank: "minor"
          },
          {
            title: "Recommended",
            rank: "minor",
            cell: ({ recommended: use }) => use ? `${cores(use.cpu)}, ${bytes(use.memory)}` : /* @__PURE__ */ a4(Absent, { meaning: "not yet" })
          }
        ]
      }
    ),
    services.length > 0 && /* @__PURE__ */ a4("p", { class: "footnote", children: /* @__PURE__ */ a4(Advice, { services }) })
  ] });
}
function Errors({ model }) {
  const losses = model.losses ?? [];
  if (losses.length === 0) return /* @__PURE__ */ a4(Absent, { meaning: "not measured yet" });
  const rows = losses.map(({ name, loss }) => ({
    name,
    amount: loss,
    text: `${short(100 * loss)} %`,
    isMain: name === "model"
  }));
  return /* @__PURE__ */ a4(Bars, { rows });
}
function Forecasts() {
  const models = useResource(api("/models", {}), { everyMs: 15e3 });
  return /* @__PURE__ */ a4(Loaded, { resource: models, children: ({ items }) => /* @__PURE__ */ a4(
    Table,
    {
      label: "Forecasts",
      rows: items,
      keyOf: ({ place, model }) => `${place} ${model}`,
      empty: "No member makes forecasts.",
      columns: [
        {
          title: "Place",
          cell: ({ place, cluster }) => cluster ? /* @__PURE__ */ a4("a", { href: clusterLink(cluster), children: place }) : place
        },
        {
          title: "State",
          cell: ({ state }) => /* @__PURE__ */ a4(Status, { tone: MODEL_STATES[state].tone, children: MODEL_STATES[state].text })
        },
        { title: "Reason", cell: ({ reason }) => /* @__PURE__ */ a4(Prose, { text: reason }), kind: "prose" },
        { title: "Error, as a share of capacity", cell: (model) => /* @__PURE__ */ a4(Errors, { model }) },
        {
          title: "Within P95",
          cell: ({ coverage }) => coverage == null ? /* @__PURE__ */ a4(Absent, {}) : percent(coverage),
          kind: "number",
          rank: "minor"
        }
      ]
    }
  ) });
}
function training({ origin, federation }) {
  if (federation) {
    const { group, rounds, sites } = federation;
    return `by group ${group}: ${counted(rounds, "round")}, ${counted(sites, "site")}`;
  }
  if (origin === "Shipped") return "on public data, and shipped";
  if (origin === "Hub") return "by a hub";
  return origin === "Site" ? "by the site alone" : "in another way";
}
function lineage({ parent, restores }) {
  if (restores != null) return `restores ${restores} by order`;
  return parent == null ? "the first" : `follows ${parent}`;
}
function Data({ card }) {
  return /* @__PURE__ */ a4($, { children: [
    counted(card.windows, "window"),
    " of ",
    counted(card.nodes, "node"),
    card.dataFrom != null && card.dataTo != null && /* @__PURE__ */ a4($, { children: [
      ", ",
      /* @__PURE__ */ a4(Time, { at: card.dataFrom }),
      " to ",
      /* @__PURE__ */ a4(Time, { at: card.dataTo })
    ] })
  ] });
}
function Versions() {
  const cluster = address.value.query.cluster || void 0;
  const models = useResource(api("/models", {}), { everyMs: 15e3 });
  const versions = useResource(api("/models/versions", { cluster }), { everyMs: 15e3 });
  const clusters = (models.data?.items ?? []).flatMap((row) => row.cluster ? [row.cluster] : []);
  const options = [
    { value: "", title: "The member that answers" },
    ...clusters.map((name) => ({ value: name, title: name }))
  ];
  return /* @__PURE__ */ a4(
    Panel,
    {
      title: "Versions of the load model",
      tools: /* @__PURE__ */ a4(Choice, { label: "Kept by", parameter: "cluster", options }),
      children: /* @__PURE__ */ a4(Loaded, { resource: versions, children: ({ items }) => /* @__PURE__ */ a4(
        Table,
        {
          label: "Versions",
          rows: items,
          keyOf: ({ card }) => `${card.version} ${card.maker}`,
          empty: "There is no model yet.",
          columns: [
            {
              title: "Version",
              cell: ({ card, current }) => current ? `${card.version}, current` : card.version
            },
            { title: "Trained", cell: ({ card }) => training(card) },
            { title: "Lineage", cell: ({ card }) => lineage(card) },
            { title: "Data", cell: ({ card }) => /* @__PURE__ */ a4(Data, { card }), kind: "prose", rank: "minor" },
            { title: "Error, as a share of capacity", cell: ({ card }) => /* @__PURE__ */ a4(Errors, { model: card }) },
            {
              title: "Signed by",
              cell: ({ card, signedBy }) => {
                if (signedBy) return card.maker;
                const isBuiltIn = card.origin === "Shipped" && card.restores == null;
                return isBuiltIn ? "built in" : /* @__PURE__ */ a4(Absent, { meaning: "not signed" });
              },
              rank: "minor"
            },
            {
              title: "Made",
              cell: ({ card }) => card.at > 0 ? /* @__PURE__ */ a4(Ago, { at: card.at }) : /* @__PURE__ */ a4(Absent, {}),
              rank: "minor"
            }
          ]
        }
      ) })
    }
  );
}
function Learning() {
  const namespaces = person.value?.namespaces ?? [];
  const { namespace = namespaces[0], page } = address.value.query;
  const services = useResource(
    api("/recommendations", { namespace, limit: APPS_OF_A_PAGE, continue: page }),
    {
      everyMs: 15e3
    }
  );
  const options = namespaces.map((name) => ({ value: name, title: name }));
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Heading, { title: "Learning", children: "The fleet learns what each service uses over the week, and keeps services with the same peaks apart." }),
    /* @__PURE__ */ a4(PresentOnly, { what: "learning" }),
    /* @__PURE__ */ a4(
      Panel,
      {
        title: "Usage over the week",
        tools: options.length > 1 && /* @__PURE__ */ a4(Choice, { label: "Namespace", parameter: "namespace", options }),
        children: /* @__PURE__ */ a4(Loaded, { resource: services, children: (data) => /* @__PURE__ */ a4($, { children: [
          /* @__PURE__ */ a4(Services2, { services: data.items }),
          /* @__PURE__ */ a4(Pages, { next: data.continue })
        ] }) })
      }
    ),
    /* @__PURE__ */ a4(
      Panel,
      {
        title: "Forecasts of load",
        note: "A cluster uses a forecast only while it errs less than the simple rules.",
        children: isConfined() ? /* @__PURE__ */ a4(NeedsWholeFleet, { what: "the forecasts of clusters" }) : /* @__PURE__ */ a4(Forecasts, {})
      }
    ),
    !isConfined() && /* @__PURE__ */ a4(Versions, {})
  ] });
}

// src/screens/place/Conditions.tsx
function Conditions({ conditions = [] }) {
  return /* @__PURE__ */ a4($, { children: conditions.filter(({ type, status }) => type !== "Ready" && status === "True").map(({ type, message, lastTransitionTime }) => /* @__PURE__ */ a4(Notice, { tone: type === "Private" ? "idle" : "warning", children: [
    /* @__PURE__ */ a4("strong", { children: capitalised(words(type)) }),
    type !== "Private" && /* @__PURE__ */ a4($, { children: [
      " ",
      "since ",
      /* @__PURE__ */ a4(Since, { at: lastTransitionTime })
    ] }),
    ": ",
    /* @__PURE__ */ a4(Prose, { text: message })
  ] }, type)) });
}

// src/screens/place/Links.tsx
var MATRIX_MAX = 12;
var roundTrip = ({ source, rttUs }) => `${source === "Estimated" ? "\u2248 " : ""}${micros(rttUs)}`;
var isBroken = ({ status }) => status === "Down" || status === "Silent";
var ends = (links, end) => [...new Set(links.map((link2) => link2[end]))].sort(compareNames);
function Matrix({ links, cluster }) {
  const byEnds = new Map(links.map((link2) => [`${link2.from} ${link2.to}`, link2]));
  const sources = ends(links, "from");
  const slowest = highest(links, ({ rttUs }) => rttUs ?? 0);
  const name = (member) => /* @__PURE__ */ a4("a", { href: memberLink(member), children: member.replace(`${cluster}/`, "") });
  const cell = (from, to) => {
    const link2 = byEnds.get(`${from} ${to}`);
    if (link2 === void 0) return /* @__PURE__ */ a4(Absent, { meaning: "no link" });
    if (isBroken(link2)) return /* @__PURE__ */ a4(Status, { tone: LINK_TONE[link2.status], children: words(link2.status) });
    if (link2.rttUs == null) return /* @__PURE__ */ a4(Absent, {});
    return /* @__PURE__ */ a4("span", { class: "trip", title: link2.via ? `through ${link2.via}` : void 0, children: [
      roundTrip(link2),
      " ",
      /* @__PURE__ */ a4(Meter, { share: link2.rttUs / slowest })
    ] });
  };
  return /* @__PURE__ */ a4(Scroller, { label: "Round trips", children: /* @__PURE__ */ a4("table", { children: [
    /* @__PURE__ */ a4("thead", { children: /* @__PURE__ */ a4("tr", { children: [
      /* @__PURE__ */ a4("th", { scope: "col", children: "To \\ from" }),
      sources.map((from) => /* @__PURE__ */ a4("th", { scope: "col", children: name(from) }, from))
    ] }) }),
    /* @__PURE__ */ a4("tbody", { children: [.../* @__PURE__ */ new Set([...sources, ...ends(links, "to")])].map((to) => /* @__PURE__ */ a4("tr", { children: [
      /* @__PURE__ */ a4("th", { scope: "row", children: name(to) }),
      sources.map((from) => /* @__PURE__ */ a4("td", { children: cell(from, to) }, from))
    ] }, to)) })
  ] }) });
}
function LinkList({ links }) {
  const slowest = highest(links, ({ rttUs }) => rttUs ?? 0);
  const member = (end) => (link2) => /* @__PURE__ */ a4("a", { href: memberLink(link2[end]), children: link2[end] });
  return /* @__PURE__ */ a4(
    Table,
    {
      label: "Links",
      rows: links.toSorted((a5, b4) => Number(isBroken(b4)) - Number(isBroken(a5))),
      keyOf: ({ from, to }, index) => `${from} ${to} ${index}`,
      empty: "No link is known.",
      columns: [
        ...ends(links, "from").length > 1 ? [{ title: "From", cell: member("from") }] : [],
        { title: "To", cell: member("to") },
        {
          title: "State",
          cell: ({ status, via }) => /* @__PURE__ */ a4(Status, { tone: LINK_TONE[status], children: [
            words(status),
            via && `, through ${via}`
          ] })
        },
        {
          title: "Round trip",
          cell: (link2) => link2.rttUs == null ? /* @__PURE__ */ a4(Absent, {}) : /* @__PURE__ */ a4("span", { class: "load", children: [
            /* @__PURE__ */ a4(Meter, { share: link2.rttUs / slowest }),
            " ",
            roundTrip(link2)
          ] })
        },
        {
          title: "Loss",
          cell: ({ loss }) => loss == null ? /* @__PURE__ */ a4(Absent, {}) : `${short(100 * loss)} %`,
          kind: "number",
          rank: "minor"
        }
      ]
    }
  );
}
function Links({ cluster, node }) {
  const path = isConfined() ? void 0 : api("/links", { cluster, node });
  const links = useResource(path, whileLive(inCluster(cluster), 15e3));
  const known = links.data?.items.filter((link2) => link2.rttUs != null || isBroken(link2)) ?? [];
  const fitsMatrix = (items) => node === void 0 && items.length > 0 && ends(items, "to").length <= MATRIX_MAX;
  return /* @__PURE__ */ a4(Panel, { title: "Links", note: "Round trips; \u2248 marks an estimate.", children: path === void 0 ? /* @__PURE__ */ a4(NeedsWholeFleet, { what: "the links of members" }) : /* @__PURE__ */ a4(Loaded, { resource: links, children: () => fitsMatrix(known) ? /* @__PURE__ */ a4(Matrix, { links: known, cluster }) : /* @__PURE__ */ a4(LinkList, { links: known }) }) });
}

// src/screens/place/NodeBars.tsx
var OTHER = SHADES - 1;
var ownerOf = ({ namespace, app }) => appName(namespace, app);
function shadedApps(copies) {
  return [...groupBy(copies, ownerOf)].sort(([, a5], [, b4]) => sum(b4, ({ promised }) => promised.cpu) - sum(a5, ({ promised }) => promised.cpu)).slice(0, OTHER).map(([name]) => name).sort(compareNames);
}
function Room({ node, copies, apps, resource }) {
  const format = resource === "cpu" ? cores : bytes;
  const segments = copies.map((copy, index) => ({
    name: String(index),
    amount: copy.promised[resource],
    shade: apps.includes(ownerOf(copy)) ? apps.indexOf(ownerOf(copy)) : OTHER,
    title: `${ownerOf(copy)}/${copy.service}-${copy.index}: ${format(copy.promised[resource])}`
  }));
  const rest = node.used[resource] - sum(segments, ({ amount: amount2 }) => amount2);
  segments.sort((a5, b4) => a5.shade - b4.shade);
  segments.push({ name: "other", amount: rest, shade: OTHER, title: `other: ${format(Math.max(0, rest))}` });
  const capacity = node.capacity[resource];
  return /* @__PURE__ */ a4("span", { class: "room", children: [
    /* @__PURE__ */ a4(StackedBar, { segments, total: capacity }),
    /* @__PURE__ */ a4("span", { class: "muted", children: capacity === 0 ? "size unknown" : `${percent(node.used[resource] / capacity)} of ${format(capacity)}` })
  ] });
}
function AppLegend({ apps }) {
  return /* @__PURE__ */ a4(Legend, { entries: [...apps.map((name, shade) => ({ name, shade })), { name: "other", shade: OTHER }] });
}
function NodeState({ node }) {
  const maintenance = maintenanceOf(node);
  const since = node.conditions?.find(({ type }) => type === "Ready")?.lastTransitionTime;
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Status, { tone: NODE_TONE[node.status], children: [
      nodeState(node.status),
      maintenance && `, ${maintenance === "draining" && node.replicas === 0 ? "drained" : maintenance}`
    ] }),
    node.status !== "Ready" && since !== void 0 && /* @__PURE__ */ a4("span", { class: "muted", children: [
      " ",
      "since ",
      /* @__PURE__ */ a4(Since, { at: since })
    ] })
  ] });
}
function NodeBars({ cluster }) {
  const renewal = whileLive(inCluster(cluster), 1e4);
  const nodes = useResource(api("/nodes", { cluster }), renewal);
  const copies = useResource(isConfined() ? void 0 : api("/usage", { cluster }), renewal).data?.items ?? [];
  const byNode = groupBy(copies, ({ node }) => node);
  const apps = shadedApps(copies);
  const room = (resource) => (node) => /* @__PURE__ */ a4(Room, { node, copies: byNode.get(node.name) ?? [], apps, resource });
  return /* @__PURE__ */ a4(Panel, { title: "Nodes", note: "Each piece of a bar is one replica's reservation.", children: /* @__PURE__ */ a4(Loaded, { resource: nodes, children: ({ items }) => /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(
      Table,
      {
        label: "Nodes",
        rows: items.toSorted((a5, b4) => compareNames(a5.name, b4.name)),
        keyOf: ({ id }) => id,
        empty: "No node of this cluster is known here.",
        columns: [
          {
            title: "Name",
            cell: ({ name, lead }) => /* @__PURE__ */ a4($, { children: [
              /* @__PURE__ */ a4("a", { href: nodeLink(cluster, name), children: name }),
              " ",
              lead && /* @__PURE__ */ a4("span", { class: "chip", children: "leader" })
            ] })
          },
          { title: "State", cell: (node) => /* @__PURE__ */ a4(NodeState, { node }) },
          { title: "CPU reserved", cell: room("cpu"), kind: "plot" },
          { title: "Memory reserved", cell: room("memory"), kind: "plot", rank: "minor" },
          { title: "Replicas", cell: ({ replicas }) => replicas, kind: "number", rank: "minor" }
        ]
      }
    ),
    apps.length > 0 && /* @__PURE__ */ a4(AppLegend, { apps })
  ] }) }) });
}

// src/screens/place/Cluster.tsx
function State2({ cell }) {
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(ClusterState, { cell }),
    cell.since != null && /* @__PURE__ */ a4($, { children: [
      " ",
      "since ",
      /* @__PURE__ */ a4(Since, { at: cell.since })
    ] }),
    cell.message && /* @__PURE__ */ a4(Prose, { text: `: ${cell.message}` }),
    ".",
    " ",
    cell.health === "Silent" ? `It ${figuresOf(cell)}.` : cell.health === "Well" && `It has ${figuresOf(cell)}.`,
    cell.health === "Silent" && " A site that is cut off keeps running and healing its replicas."
  ] });
}
function Voters({ cluster }) {
  if (cluster.electorate == null) return /* @__PURE__ */ a4(Absent, {});
  const isReported = cluster.status === "Ready" || cluster.status === "Degraded";
  return /* @__PURE__ */ a4("span", { class: "chips", children: cluster.electorate.voters.map(({ node, answers, witness }) => /* @__PURE__ */ a4("a", { class: "chip", href: nodeLink(cluster.name, node), children: /* @__PURE__ */ a4(Status, { tone: !answers ? "silent" : isReported ? "well" : "unknown", children: [
    node,
    witness && ", witness",
    !answers && ", unreachable"
  ] }) }, node)) });
}
function About({ cluster }) {
  const { lead, capacity, free, energy: used } = cluster;
  const hasLead = lead != null && (cluster.status === "Ready" || cluster.status === "Degraded");
  const withoutEnergy = isPrivate(cluster) ? "private" : /* @__PURE__ */ a4(Absent, {});
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Conditions, { conditions: cluster.conditions }),
    /* @__PURE__ */ a4(Facts, { children: [
      /* @__PURE__ */ a4(Fact, { name: hasLead ? "Leader" : "Last leader", children: lead == null ? /* @__PURE__ */ a4(Absent, {}) : /* @__PURE__ */ a4("a", { href: nodeLink(cluster.name, lead), children: lead }) }),
      /* @__PURE__ */ a4(Fact, { name: "Voters", children: /* @__PURE__ */ a4(Voters, { cluster }) }),
      /* @__PURE__ */ a4(Fact, { name: "Free CPU", children: hasLead ? `${cores(free.cpu)} of ${cores(capacity.cpu)}` : /* @__PURE__ */ a4(Absent, {}) }),
      /* @__PURE__ */ a4(Fact, { name: "Free memory", children: hasLead ? `${bytes(free.memory)} of ${bytes(capacity.memory)}` : /* @__PURE__ */ a4(Absent, {}) }),
      /* @__PURE__ */ a4(Fact, { name: "Energy", children: [
        used == null ? withoutEnergy : `${used.nodesUnknown > 0 ? "at least " : ""}${energy(used.total.microjoules)}`,
        used != null && used.nodesEstimated > 0 && /* @__PURE__ */ a4("span", { class: "muted", children: [
          " estimated on ",
          counted(used.nodesEstimated, "node")
        ] })
      ] }),
      /* @__PURE__ */ a4(Fact, { name: "Carbon", children: [
        cluster.carbonIntensity == null ? /* @__PURE__ */ a4(Absent, {}) : `${whole(cluster.carbonIntensity)} g/kWh`,
        used != null && used.total.micrograms > 0 && /* @__PURE__ */ a4("span", { class: "muted", children: [
          " ",
          carbon(used.total.micrograms),
          " so far"
        ] })
      ] }),
      cluster.carbonReading != null && /* @__PURE__ */ a4(Fact, { name: "Carbon source", children: readingText(cluster.carbonReading) }),
      /* @__PURE__ */ a4(Fact, { name: "Labels", children: lead == null ? /* @__PURE__ */ a4(Absent, {}) : /* @__PURE__ */ a4(Labels, { labels: cluster.labels }) })
    ] })
  ] });
}
function readingText({ table, doubts, problem }) {
  const parts = [
    problem,
    ...doubts ?? [],
    table && `column ${table.column} in ${table.unit}`,
    table?.forecastColumn && `else ${table.forecastColumn}`,
    table?.zone && `zone ${table.zone}`,
    table?.timeZone && `time zone ${table.timeZone}`,
    table?.stepMs && `step ${span(table.stepMs)}`,
    table && `${counted(table.rowsSkipped, "row")} skipped`
  ];
  return parts.filter(Boolean).join("; ");
}
function Present({ name }) {
  const clusters = useResource(api("/clusters", { cluster: name }), whileLive(inCluster(name), 1e4));
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(NodeBars, { cluster: name }),
    /* @__PURE__ */ a4("div", { class: "halves", children: [
      /* @__PURE__ */ a4(Panel, { title: "About", children: /* @__PURE__ */ a4(Loaded, { resource: clusters, children: ({ items: [cluster] }) => cluster && cluster.nodes > 0 ? /* @__PURE__ */ a4(About, { cluster }) : /* @__PURE__ */ a4(Empty, { children: "Nothing more is known here." }) }) }),
      /* @__PURE__ */ a4(Links, { cluster: name })
    ] })
  ] });
}
function Past({ name, at }) {
  const nodes = useResource(api("/summary/nodes", { cluster: name, at }));
  return /* @__PURE__ */ a4(Panel, { title: "Nodes", children: /* @__PURE__ */ a4(Loaded, { resource: nodes, children: ({ items }) => /* @__PURE__ */ a4(
    Table,
    {
      label: "Nodes",
      rows: items,
      keyOf: (_5, index) => index,
      empty: "No node was known.",
      columns: [
        { title: "Name", cell: (node) => /* @__PURE__ */ a4("a", { href: nodeLink(name, node.name), children: node.name }) },
        {
          title: "State",
          cell: ({ status }) => /* @__PURE__ */ a4(Status, { tone: NODE_TONE[status], children: nodeState(status) })
        },
        { title: "Since", cell: ({ since }) => /* @__PURE__ */ a4(Since, { at: since }) },
        { title: "Role", cell: ({ lead }) => lead ? "leader" : "node" }
      ]
    }
  ) }) });
}
function Cluster({ name }) {
  const fleet = useSummary().data;
  const cell = fleet?.clusters.find((it) => it.name === name);
  const at = moment.value;
  const trail = [{ name: "Clusters", href: link(["clusters"]) }];
  if (cell === void 0) {
    return /* @__PURE__ */ a4(Heading, { title: name, trail, children: fleet && `No cluster of this name ${at === void 0 ? "is" : "was"} known.` });
  }
  const action = cell.draining ? /* @__PURE__ */ a4(
    ActionButton,
    {
      label: "Uncordon",
      title: `Let ${name} take work again`,
      action: { kind: "uncordon", cluster: name }
    }
  ) : /* @__PURE__ */ a4(
    ActionButton,
    {
      label: "Drain",
      title: `Drain the cluster ${name}`,
      action: { kind: "drain", cluster: name }
    }
  );
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Heading, { title: name, trail, tone: CLUSTER_TONE[cell.health], actions: action, children: /* @__PURE__ */ a4(State2, { cell }) }),
    at === void 0 ? /* @__PURE__ */ a4(Present, { name }) : /* @__PURE__ */ a4(Past, { name, at }),
    /* @__PURE__ */ a4(ReplicaRows, { about: { cluster: name }, concerns: inCluster(name) }),
    /* @__PURE__ */ a4(LastChanges, { about: { cluster: name }, concerns: inCluster(name) })
  ] });
}

// src/screens/place/Node.tsx
var trailTo = (cluster) => [
  { name: "Clusters", href: link(["clusters"]) },
  { name: cluster, href: clusterLink(cluster) }
];
function Actions2({ node }) {
  const place = { cluster: node.cluster, node: node.name };
  const member = `${node.cluster}/${node.name}`;
  const maintenance = maintenanceOf(node);
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4("a", { class: "button", href: actorsLink(member), children: "Actors" }),
    maintenance === void 0 ? /* @__PURE__ */ a4(ActionButton, { label: "Cordon", title: `Cordon ${member}`, action: { kind: "cordon", ...place } }) : /* @__PURE__ */ a4(
      ActionButton,
      {
        label: "Uncordon",
        title: `Let ${member} take work again`,
        action: { kind: "uncordon", ...place }
      }
    ),
    maintenance !== "draining" && /* @__PURE__ */ a4(ActionButton, { label: "Drain", title: `Drain ${member}`, action: { kind: "drain", ...place } })
  ] });
}
function Drills({ member }) {
  if (!person.value?.faults) return null;
  const fault = (label, fault2) => /* @__PURE__ */ a4(ActionButton, { label, title: `${label}: ${member}`, action: { kind: "fault", member, fault: fault2 } });
  return /* @__PURE__ */ a4(Panel, { title: "Drills", note: "Faults are allowed in this fleet. Cause one, and watch it heal.", children: /* @__PURE__ */ a4("div", { class: "buttons", children: [
    fault("Kill the agent", "kill"),
    fault("Pause the agent", "pause"),
    fault("Cut its network", "cut"),
    fault("Heal its network", "heal")
  ] }) });
}
function Resources({ node }) {
  const path = isConfined() ? void 0 : api("/usage", { cluster: node.cluster, node: node.name });
  const copies = useResource(path, whileLive(inCluster(node.cluster), 5e3)).data?.items ?? [];
  const apps = shadedApps(copies);
  const measured = copies.flatMap(({ used }) => used ?? []);
  const withoutUse = isPrivate(node) && copies.length === 0 ? "private" : /* @__PURE__ */ a4(Absent, { meaning: "not measured" });
  return /* @__PURE__ */ a4(Panel, { title: "Room", children: [
    /* @__PURE__ */ a4(Facts, { children: [
      /* @__PURE__ */ a4(Fact, { name: "CPU reserved", children: /* @__PURE__ */ a4(Room, { node, copies, apps, resource: "cpu" }) }),
      /* @__PURE__ */ a4(Fact, { name: "Memory reserved", children: /* @__PURE__ */ a4(Room, { node, copies, apps, resource: "memory" }) }),
      /* @__PURE__ */ a4(Fact, { name: "Used by replicas", children: measured.length === 0 ? withoutUse : `${measured.length < copies.length ? "at least " : ""}${cores(sum(measured, ({ cpu }) => cpu))}, ${bytes(sum(measured, ({ memory }) => memory))}` }),
      Object.entries(node.capacity.extended ?? {}).map(([name, amount2]) => /* @__PURE__ */ a4(Fact, { name, children: [
        node.free.extended?.[name] ?? 0,
        " of ",
        amount2,
        " free"
      ] }, name))
    ] }),
    apps.length > 0 && /* @__PURE__ */ a4(AppLegend, { apps })
  ] });
}
function About2({ node }) {
  return /* @__PURE__ */ a4(Panel, { title: "About", children: [
    /* @__PURE__ */ a4(Facts, { children: [
      /* @__PURE__ */ a4(Fact, { name: "Version", children: node.version }),
      /* @__PURE__ */ a4(Fact, { name: "Address", children: node.address ?? /* @__PURE__ */ a4(Absent, {}) }),
      /* @__PURE__ */ a4(Fact, { name: "Certificate ends", children: /* @__PURE__ */ a4(Since, { at: node.certificateExpires }) }),
      /* @__PURE__ */ a4(Fact, { name: "Labels", children: /* @__PURE__ */ a4(Labels, { labels: node.labels }) })
    ] }),
    /* @__PURE__ */ a4("details", { children: [
      /* @__PURE__ */ a4("summary", { children: "Facts about the host" }),
      /* @__PURE__ */ a4(Facts, { children: node.facts?.map(({ name, value }) => /* @__PURE__ */ a4(Fact, { name, children: value }, name)) })
    ] })
  ] });
}
function Details({ node }) {
  const ready = node.conditions?.find(({ type }) => type === "Ready");
  const tone = NODE_TONE[node.status];
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Heading, { title: node.name, trail: trailTo(node.cluster), tone, actions: /* @__PURE__ */ a4(Actions2, { node }), children: [
      /* @__PURE__ */ a4(Status, { tone, children: nodeState(node.status) }),
      " since ",
      /* @__PURE__ */ a4(Since, { at: ready?.lastTransitionTime }),
      node.status !== "Ready" && ready && /* @__PURE__ */ a4(Prose, { text: `: ${ready.message}` }),
      ".",
      " ",
      node.lead && "It is its cluster's leader. ",
      maintenanceOf(node) === "draining" && node.replicas === 0 && "The drain has emptied it."
    ] }),
    /* @__PURE__ */ a4(Conditions, { conditions: node.conditions }),
    /* @__PURE__ */ a4("div", { class: "halves", children: [
      /* @__PURE__ */ a4("div", { class: "loaded", children: [
        /* @__PURE__ */ a4(Resources, { node }),
        /* @__PURE__ */ a4(About2, { node })
      ] }),
      /* @__PURE__ */ a4(Links, { cluster: node.cluster, node: node.name })
    ] }),
    /* @__PURE__ */ a4(Drills, { member: `${node.cluster}/${node.name}` })
  ] });
}
function Present2({ cluster, name }) {
  const nodes = useResource(api("/nodes", { cluster, node: name }), whileLive(inCluster(cluster), 1e4));
  return /* @__PURE__ */ a4(Loaded, { resource: nodes, children: ({ items }) => {
    const [node] = items.toSorted((a5, b4) => a5.ageMs - b4.ageMs);
    if (node !== void 0) return /* @__PURE__ */ a4(Details, { node });
    return /* @__PURE__ */ a4(Heading, { title: name, trail: trailTo(cluster), tone: "unknown", children: "No node of this name is known." });
  } });
}
function Past2({ cluster, name, at }) {
  const nodes = useResource(api("/summary/nodes", { cluster, node: name, at }));
  return /* @__PURE__ */ a4(Loaded, { resource: nodes, children: ({ items: [node] }) => /* @__PURE__ */ a4(Heading, { title: name, trail: trailTo(cluster), tone: node ? NODE_TONE[node.status] : "unknown", children: node === void 0 ? "No node of this name was known." : /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Status, { tone: NODE_TONE[node.status], children: nodeState(node.status) }),
    " since",
    " ",
    /* @__PURE__ */ a4(Since, { at: node.since }),
    ". ",
    node.lead && "It was its cluster's leader."
  ] }) }) });
}
function Node({ cluster, name }) {
  const at = moment.value;
  return /* @__PURE__ */ a4($, { children: [
    at === void 0 ? /* @__PURE__ */ a4(Present2, { cluster, name }) : /* @__PURE__ */ a4(Past2, { cluster, name, at }),
    /* @__PURE__ */ a4(ReplicaRows, { about: { cluster, node: name }, concerns: inCluster(cluster) }),
    /* @__PURE__ */ a4(LastChanges, { about: { cluster, node: name }, concerns: inCluster(cluster) })
  ] });
}

// src/screens/sources/arrangement.ts
function columnsOf({ vertices, edges }) {
  const services = vertices.filter(({ kind }) => kind === "Service").map(({ id }) => id);
  const channels = edges.filter(({ kind }) => kind === "Channel" || kind === "ReleasedChannel");
  const layers = layersOf(services, channels);
  const first = vertices.some(({ kind }) => kind === "Source" || kind === "Class") ? 1 : 0;
  const last = first + highest([0, ...layers.values()], (layer) => layer) + 1;
  return ({ id, kind }) => {
    if (kind === "Service") return first + (layers.get(id) ?? 0);
    return kind === "Place" ? last : 0;
  };
}
function arrange2(graph) {
  const cells = /* @__PURE__ */ new Map();
  const incoming = groupBy(graph.edges, ({ to }) => to);
  const wishedRow = ({ id, kind }) => {
    const rows = (incoming.get(id) ?? []).flatMap(({ from }) => cells.get(from)?.row ?? []);
    if (rows.length > 0) return sum(rows, (row) => row) / rows.length;
    const fed = kind === "Source" ? graph.edges.find(({ from }) => from === id)?.to : void 0;
    return fed === void 0 ? graph.vertices.length : graph.vertices.findIndex((it) => it.id === fed);
  };
  const columns = [...groupBy(graph.vertices, columnsOf(graph))].sort(([left2], [right]) => left2 - right);
  for (const [column, members] of columns) {
    const wishes = members.map((vertex) => ({ id: vertex.id, wish: wishedRow(vertex) }));
    wishes.sort((upper, lower) => upper.wish - lower.wish);
    for (const [row, { id }] of wishes.entries()) cells.set(id, { column, row });
  }
  return cells;
}

// src/screens/sources/Graph.tsx
var BOX2 = { width: 204, height: 98 };
var GAP2 = { x: 58, y: 20 };
var VERTICES_MAX = 150;
var RELATIONS = {
  Feeds: { words: "feeds", look: "changing assured" },
  NeededBy: { words: "is needed by", look: "warning" },
  Channel: { words: "sends to", look: "changing" },
  ReleasedChannel: { words: "sends, released, to", look: "silent released" },
  RunsOn: { words: "runs on", look: "idle faint" }
};
var FORBIDDEN = { words: "is forbidden to send to", look: "failed" };
var relationOf = ({ kind, forbidden }) => forbidden == null ? RELATIONS[kind] : FORBIDDEN;
function toneOf3({ kind, state, replicasMissing }) {
  if (state != null) return SOURCE_TONE[state];
  if (kind !== "Service") return "idle";
  if (replicasMissing == null) return "unknown";
  return replicasMissing > 0 ? "warning" : "well";
}
function linkOf({ kind, name, namespace, app, cluster, node }) {
  if (namespace != null && app != null) return appLink(namespace, app);
  if (kind === "Place" && cluster != null && node != null) return nodeLink(cluster, node);
  return linkHere({ search: name, page: void 0 });
}
var left = ({ column }) => column * (BOX2.width + GAP2.x);
var top = ({ row }) => row * (BOX2.height + GAP2.y);
function pathOf(from, to) {
  const start = { x: left(from) + BOX2.width, y: top(from) + BOX2.height / 2 };
  const end = { x: left(to) - 4, y: top(to) + BOX2.height / 2 };
  const bend = (fromX, fromY, toX, toY) => {
    const middle = (fromX + toX) / 2;
    return `C${middle} ${fromY} ${middle} ${toY} ${toX} ${toY}`;
  };
  if (to.column === from.column + 1) return `M${start.x} ${start.y}${bend(start.x, start.y, end.x, end.y)}`;
  const laneY = top(from) + BOX2.height + GAP2.y / 2;
  const laneStartX = start.x + GAP2.x / 2;
  const laneEndX = end.x - GAP2.x / 2;
  if (to.column <= from.column) {
    return `M${start.x} ${start.y}H${laneStartX}V${laneY}H${laneEndX}V${end.y}H${end.x}`;
  }
  const intoLane = bend(start.x, start.y, laneStartX, laneY);
  return `M${start.x} ${start.y}${intoLane}H${laneEndX}${bend(laneEndX, laneY, end.x, end.y)}`;
}
function Box({ vertex, relations }) {
  const { kind, name, summary: summary2, app, regions = [] } = vertex;
  const noun = kind === "Place" ? "node" : kind.toLowerCase();
  const border = `${kind === "Place" ? "in" : "stays in"} ${regions.join(" or ")}`;
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4("a", { href: linkOf(vertex), title: name, children: app == null ? name : name.slice(app.length + 1) }),
    /* @__PURE__ */ a4("span", { class: "line muted", children: app == null ? noun : `${noun} of ${app}` }),
    /* @__PURE__ */ a4(Status, { tone: toneOf3(vertex), children: summary2 }),
    regions.length > 0 && /* @__PURE__ */ a4("span", { class: "line muted", title: border, children: border }),
    /* @__PURE__ */ a4("span", { class: "unseen", children: relations.join("; ") })
  ] });
}
function Legend2({ edges }) {
  const relations = [...new Set([...edges].sort((a5, b4) => a5.kind.localeCompare(b4.kind)).map(relationOf))];
  return /* @__PURE__ */ a4("p", { class: "footnote arrows", children: relations.map(({ words: words2, look }) => /* @__PURE__ */ a4("span", { children: [
    /* @__PURE__ */ a4("svg", { viewBox: "0 0 28 8", "aria-hidden": "true", class: `arrow ${look}`, children: /* @__PURE__ */ a4("path", { d: "M0 4H28" }) }),
    words2
  ] }, words2)) });
}
function Graph({ graph }) {
  const [pointed, setPointed] = s2();
  const { vertices, edges } = graph;
  if (vertices.length === 0) return /* @__PURE__ */ a4(Empty, { children: "There is no application and no source." });
  if (vertices.length > VERTICES_MAX) {
    return /* @__PURE__ */ a4(Empty, { children: [
      "The graph has ",
      whole(vertices.length),
      " boxes. Choose an application or a cluster, or draw it with",
      " ",
      /* @__PURE__ */ a4("code", { children: "codeco graph -o dot" }),
      "."
    ] });
  }
  const cells = arrange2(graph);
  const names = new Map(vertices.map(({ id, name }) => [id, name]));
  const relationsOf = (id) => edges.filter(({ from }) => from === id).map((edge) => `${relationOf(edge).words} ${names.get(edge.to)}`);
  const width = highest([...cells.values()], left) + BOX2.width;
  const height = highest([...cells.values()], top) + BOX2.height + GAP2.y;
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Scroller, { label: "Sources, services, channels and nodes", children: /* @__PURE__ */ a4("div", { class: "drawing graph", style: { width: `${width}px`, height: `${height}px` }, children: [
      /* @__PURE__ */ a4("svg", { "aria-hidden": "true", children: [
        /* @__PURE__ */ a4(
          "marker",
          {
            id: "tip",
            viewBox: "0 0 8 8",
            refX: "5",
            refY: "4",
            markerWidth: "5",
            markerHeight: "5",
            orient: "auto",
            children: /* @__PURE__ */ a4("path", { d: "M0 0 8 4 0 8z" })
          }
        ),
        edges.map((edge) => {
          const { from, to, kind } = edge;
          const [start, end] = [cells.get(from), cells.get(to)];
          if (start === void 0 || end === void 0) return null;
          const isAside = pointed !== void 0 && pointed !== from && pointed !== to;
          return /* @__PURE__ */ a4(
            "g",
            {
              class: `arrow ${relationOf(edge).look} ${isAside ? "aside" : ""}`,
              children: /* @__PURE__ */ a4("path", { d: pathOf(start, end), "marker-end": "url(#tip)" })
            },
            `${from} ${to} ${kind}`
          );
        })
      ] }),
      /* @__PURE__ */ a4("ul", { class: "vertices", children: vertices.map((vertex) => {
        const cell = cells.get(vertex.id) ?? { column: 0, row: 0 };
        const place = { left: `${left(cell)}px`, top: `${top(cell)}px` };
        return /* @__PURE__ */ a4(
          "li",
          {
            class: `box ${vertex.kind.toLowerCase()}-vertex`,
            style: { ...place, width: `${BOX2.width}px`, height: `${BOX2.height}px` },
            onPointerEnter: () => setPointed(vertex.id),
            onPointerLeave: () => setPointed(void 0),
            children: /* @__PURE__ */ a4(Box, { vertex, relations: relationsOf(vertex.id) })
          },
          vertex.id
        );
      }) })
    ] }) }),
    /* @__PURE__ */ a4(Legend2, { edges }),
    edges.filter(({ forbidden }) => forbidden != null).map(({ from, to, forbidden }) => /* @__PURE__ */ a4("p", { class: "footnote", children: [
      names.get(from),
      " ",
      FORBIDDEN.words,
      " ",
      names.get(to),
      ": ",
      forbidden
    ] }, `${from} ${to}`))
  ] });
}

// src/screens/sources/Sources.tsx
var ROWS_OF_A_PAGE2 = 100;
var RENEWAL = { everyMs: 3e3, after: anyChange };
var optionsOf = (names) => names.map((name) => ({ value: name, title: name }));
var ANY = { value: "", title: "any" };
function State3({ source }) {
  const { state, message, lastDataAgeMs } = source;
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Status, { tone: SOURCE_TONE[state], children: state.toLowerCase() }),
    " ",
    /* @__PURE__ */ a4("span", { class: "muted", children: [
      lastDataAgeMs != null && /* @__PURE__ */ a4($, { children: [
        "last data ",
        /* @__PURE__ */ a4(Ago, { at: now.peek() - lastDataAgeMs }),
        " "
      ] }),
      /* @__PURE__ */ a4(Prose, { text: message })
    ] })
  ] });
}
function Users({ source }) {
  const names = (source.usedBy ?? []).map((user) => ({
    name: `${appName(user.namespace, user.app)}/${user.service}-${user.index}`,
    href: placementLink(user)
  }));
  return names.length === 0 ? /* @__PURE__ */ a4(Absent, { meaning: "nobody" }) : /* @__PURE__ */ a4(Names, { names });
}
function Rows({ sources }) {
  const isFiltered = searchText() !== void 0 || address.value.query.state || address.value.query.cluster;
  const none = "No node has found a source. An admin says what to look for with a `SourceClass`.";
  return /* @__PURE__ */ a4(
    Table,
    {
      label: "Sources",
      rows: sources,
      keyOf: (source) => `${source.cluster}/${source.node}/${source.class}/${source.id}`,
      empty: isFiltered ? "No source matches the filter." : /* @__PURE__ */ a4(Prose, { text: none }),
      columns: [
        { title: "Source", cell: (source) => `${source.class}/${source.id}` },
        { title: "State", cell: (source) => /* @__PURE__ */ a4(State3, { source }), kind: "prose" },
        {
          title: "Place",
          cell: ({ cluster, node }) => node == null ? /* @__PURE__ */ a4("a", { href: clusterLink(cluster), children: cluster }) : /* @__PURE__ */ a4("a", { href: nodeLink(cluster, node), children: `${cluster}/${node}` })
        },
        { title: "Used by", cell: (source) => /* @__PURE__ */ a4(Users, { source }) },
        {
          title: "Stays in",
          cell: ({ residency }) => residency?.join(" or ") || /* @__PURE__ */ a4(Absent, { meaning: "any region" }),
          rank: "minor"
        },
        {
          title: "Device or address",
          cell: (source) => source.device ?? source.address ?? /* @__PURE__ */ a4(Absent, { meaning: "none" }),
          kind: "prose",
          rank: "minor"
        }
      ]
    }
  );
}
function Sources() {
  const namespaces = person.value?.namespaces ?? [];
  const { namespace = namespaces[0], cluster, app, state, page } = address.value.query;
  const graph = useResource(api("/graph", { namespace, cluster, app: app?.trim() || void 0 }), RENEWAL);
  const listed = { cluster, state, search: searchText(), limit: ROWS_OF_A_PAGE2, continue: page };
  const sources = useResource(api("/sources", listed), RENEWAL);
  const clusters = summary.value?.clusters.map(({ name }) => name) ?? [];
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4(Heading, { title: "Sources", children: "Work runs where its devices and streams are, and follows them when they move or stop sending." }),
    /* @__PURE__ */ a4(PresentOnly, { what: "sources" }),
    /* @__PURE__ */ a4(
      Panel,
      {
        title: "The way of the data",
        tools: /* @__PURE__ */ a4($, { children: [
          namespaces.length > 1 && /* @__PURE__ */ a4(Choice, { label: "Namespace", parameter: "namespace", options: optionsOf(namespaces) }),
          /* @__PURE__ */ a4(Choice, { label: "Cluster", parameter: "cluster", options: [ANY, ...optionsOf(clusters)] }),
          /* @__PURE__ */ a4(TextFilter, { label: "Name of an application", parameter: "app" })
        ] }),
        children: /* @__PURE__ */ a4(Loaded, { resource: graph, children: (data) => /* @__PURE__ */ a4(Graph, { graph: data }) })
      }
    ),
    /* @__PURE__ */ a4(
      Panel,
      {
        title: "Devices and streams",
        tools: /* @__PURE__ */ a4($, { children: [
          /* @__PURE__ */ a4(
            Choice,
            {
              label: "State",
              parameter: "state",
              options: [ANY, ...optionsOf(["fresh", "stale", "gone", "unknown"])]
            }
          ),
          /* @__PURE__ */ a4(TextFilter, { label: "Filter by name" })
        ] }),
        children: /* @__PURE__ */ a4(Loaded, { resource: sources, children: (data) => /* @__PURE__ */ a4($, { children: [
          /* @__PURE__ */ a4(Rows, { sources: data.items }),
          /* @__PURE__ */ a4(Pages, { next: data.continue })
        ] }) })
      }
    )
  ] });
}

// src/shell/Screen.tsx
function NotFound() {
  return /* @__PURE__ */ a4(Heading, { title: "No such view", tone: "unknown", children: [
    "The console has nothing at this address. ",
    /* @__PURE__ */ a4("a", { href: link([]), children: "Go to the fleet." })
  ] });
}
function applicationScreen([namespace, app, tab, service, index]) {
  if (namespace === void 0) return /* @__PURE__ */ a4(Applications, {});
  if (app === void 0) return /* @__PURE__ */ a4(NotFound, {});
  if (tab !== "why") return /* @__PURE__ */ a4(Application, { namespace, app, tab });
  if (service === void 0 || !/^\d{1,9}$/.test(index ?? "")) return /* @__PURE__ */ a4(NotFound, {});
  return /* @__PURE__ */ a4(Decision, { replica: { namespace, app, service, index: Number(index) } });
}
function placeScreen([cluster, node]) {
  if (cluster === void 0) return /* @__PURE__ */ a4(Clusters, {});
  return node === void 0 ? /* @__PURE__ */ a4(Cluster, { name: cluster }) : /* @__PURE__ */ a4(Node, { cluster, name: node });
}
function Screen() {
  const [section, ...rest] = address.value.path;
  switch (section) {
    case void 0:
      return /* @__PURE__ */ a4(Fleet, {});
    case "clusters":
      return placeScreen(rest);
    case "nodes":
      return /* @__PURE__ */ a4(Nodes, {});
    case "apps":
      return applicationScreen(rest);
    case "sources":
      return /* @__PURE__ */ a4(Sources, {});
    case "actors":
      return rest.length === 0 ? /* @__PURE__ */ a4(WorstActors, {}) : /* @__PURE__ */ a4(ActorTree, { member: rest.join("/") });
    case "learning":
      return /* @__PURE__ */ a4(Learning, {});
    case "events":
      return /* @__PURE__ */ a4(Events, { tab: rest[0] });
    default:
      return /* @__PURE__ */ a4(NotFound, {});
  }
}

// src/shell/SignIn.tsx
function Door({ title, children }) {
  return /* @__PURE__ */ a4("main", { class: "door", children: [
    /* @__PURE__ */ a4("p", { class: "brand", children: [
      /* @__PURE__ */ a4("img", { src: "icon.svg", alt: "", width: 28, height: 28 }),
      /* @__PURE__ */ a4("span", { children: "CODECO" })
    ] }),
    /* @__PURE__ */ a4("h1", { children: title }),
    signInFailure.value && /* @__PURE__ */ a4(Failed, { failure: signInFailure.value }),
    children
  ] });
}
async function awaitPerson({ flow, intervalSeconds }, stop) {
  for (; ; ) {
    await pause(Math.max(1, intervalSeconds) * SECOND_MS, stop);
    if (stop.aborted) return;
    const { key } = await post("console/device/poll", { flow });
    if (key === void 0) continue;
    sessionKey.value = key;
    return;
  }
}
function ByProvider() {
  const [flow, setFlow] = s2();
  y2(() => {
    if (flow === void 0) return void 0;
    const stop = new AbortController();
    awaitPerson(flow, stop.signal).catch((error) => {
      signInFailure.value = asFailure(error);
      setFlow(void 0);
    });
    return () => stop.abort();
  }, [flow]);
  const begin = () => {
    signInFailure.value = void 0;
    post("console/device", {}).then(setFlow, (error) => {
      signInFailure.value = asFailure(error);
    });
  };
  if (flow === void 0) {
    return /* @__PURE__ */ a4("button", { type: "button", class: "primary", onClick: begin, children: "Sign in with your organisation" });
  }
  const isWebAddress = /^https?:\/\//.test(flow.verificationUri);
  return /* @__PURE__ */ a4("div", { role: "status", children: [
    /* @__PURE__ */ a4("p", { children: [
      "Open",
      " ",
      /* @__PURE__ */ a4("a", { href: isWebAddress ? flow.verificationUri : void 0, target: "_blank", rel: "noreferrer", children: flow.verificationUri }),
      " ",
      "and enter this code. The page then continues by itself."
    ] }),
    /* @__PURE__ */ a4(Command, { text: flow.userCode })
  ] });
}
function ByToken() {
  const [token, setToken] = s2("");
  const submit = (event) => {
    event.preventDefault();
    void signIn({ token: token.trim() });
  };
  return /* @__PURE__ */ a4("form", { onSubmit: submit, children: [
    /* @__PURE__ */ a4("label", { children: [
      "API token",
      /* @__PURE__ */ a4(
        "input",
        {
          type: "password",
          required: true,
          autocomplete: "off",
          onInput: (event) => setToken(event.currentTarget.value)
        }
      )
    ] }),
    /* @__PURE__ */ a4("button", { type: "submit", children: "Sign in with the token" }),
    /* @__PURE__ */ a4("p", { class: "muted", children: [
      "An admin makes one with ",
      /* @__PURE__ */ a4("code", { children: "codeco token create --api" }),
      "."
    ] })
  ] });
}
function SignIn() {
  const ways = consoleInfo.value?.signIn ?? [];
  return /* @__PURE__ */ a4(Door, { title: "Sign in", children: [
    ways.includes("code") && /* @__PURE__ */ a4($, { children: [
      /* @__PURE__ */ a4("p", { children: "The link to this console works once. Run this, and open the link that it prints:" }),
      /* @__PURE__ */ a4(Command, { text: "codeco console" })
    ] }),
    ways.includes("device") && /* @__PURE__ */ a4(ByProvider, {}),
    ways.includes("token") && /* @__PURE__ */ a4(ByToken, {})
  ] });
}
function Connecting() {
  if (signInFailure.value === void 0) return null;
  return /* @__PURE__ */ a4(Door, { title: "The fleet does not answer", children: /* @__PURE__ */ a4("p", { children: "The page keeps trying." }) });
}

// src/shell/Console.tsx
function Staleness() {
  return /* @__PURE__ */ a4("div", { role: "status", children: isStale.value && /* @__PURE__ */ a4(Notice, { tone: "silent", children: [
    /* @__PURE__ */ a4("strong", { children: "Stale:" }),
    " ",
    /* @__PURE__ */ a4(Prose, { text: trouble.value ?? "no news arrives" }),
    ".",
    " ",
    confirmedAt.value !== void 0 && /* @__PURE__ */ a4($, { children: [
      "This is the fleet as of ",
      /* @__PURE__ */ a4(Since, { at: confirmedAt.value }),
      ".",
      " "
    ] }),
    "The page keeps trying."
  ] }) });
}
function Contained({ children }) {
  const [error] = b((error2) => console.error(error2));
  if (error === void 0) return /* @__PURE__ */ a4($, { children });
  return /* @__PURE__ */ a4(Notice, { tone: "failed", children: [
    "This screen cannot be shown: ",
    String(error),
    ". Compare the versions with ",
    /* @__PURE__ */ a4("code", { children: "codeco version" }),
    "."
  ] });
}
function Frame() {
  const main = _2(null);
  const view = address.value.path.join("/");
  const shownView = _2(view);
  y2(() => {
    if (shownView.current === view) return;
    shownView.current = view;
    main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [view]);
  return /* @__PURE__ */ a4($, { children: [
    /* @__PURE__ */ a4("header", { class: "top", children: [
      /* @__PURE__ */ a4("button", { type: "button", class: "skip", onClick: () => main.current?.focus(), children: "Skip to the content" }),
      /* @__PURE__ */ a4(Header, {}),
      /* @__PURE__ */ a4(TimeSlider, {})
    ] }),
    /* @__PURE__ */ a4("main", { ref: main, tabIndex: -1, children: [
      /* @__PURE__ */ a4(Staleness, {}),
      /* @__PURE__ */ a4(Contained, { children: /* @__PURE__ */ a4(Screen, {}) }, view)
    ] }),
    /* @__PURE__ */ a4(ActionDialog, {}),
    /* @__PURE__ */ a4(Keys, {})
  ] });
}
function Console() {
  if (isStarting.value) return null;
  if (sessionKey.value === void 0) return /* @__PURE__ */ a4(SignIn, {});
  return person.value === void 0 ? /* @__PURE__ */ a4(Connecting, {}) : /* @__PURE__ */ a4(Frame, {});
}

// src/main.tsx
applyTheme();
void beginSession();
J(/* @__PURE__ */ a4(Console, {}), document.getElementById("page") ?? document.body);
/*
preact

The MIT License (MIT)

Copyright (c) 2015-present Jason Miller

Permission is hereby granted, free of charge, to any person obtaining a copy
of this software and associated documentation files (the "Software"), to deal
in the Software without restriction, including without limitation the rights
to use, copy, modify, merge, publish, distribute, sublicense, and/or sell
copies of the Software, and to permit persons to whom the Software is
furnished to do so, subject to the following conditions:

The above copyright notice and this permission notice shall be included in all
copies or substantial portions of the Software.

THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR
IMPLIED, INCLUDING BUT NOT LIMITED TO THE WARRANTIES OF MERCHANTABILITY,
FITNESS FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE
AUTHORS OR COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER
LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR OTHERWISE, ARISING FROM,
OUT OF OR IN CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN THE
SOFTWARE.

@preact/signals

The MIT License (MIT)

Copyright (c) 2022-present Preact Team

Permission is hereby granted, free of charge, to any person obtaining a copy
of this software and associated documentation files (the "Software"), to deal
in the Software without restriction, including without limitation the rights
to use, copy, modify, merge, publish, distribute, sublicense, and/or sell
copies of the Software, and to permit persons to whom the Software is
furnished to do so, subject to the following conditions:

The above copyright notice and this permission notice shall be included in all
copies or substantial portions of the Software.

THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR
IMPLIED, INCLUDING BUT NOT LIMITED TO THE WARRANTIES OF MERCHANTABILITY,
FITNESS FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE
AUTHORS OR COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER
LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR OTHERWISE, ARISING FROM,
OUT OF OR IN CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN THE
SOFTWARE.

@preact/signals-core

The MIT License (MIT)

Copyright (c) 2022-present Preact Team

Permission is hereby granted, free of charge, to any person obtaining a copy
of this software and associated documentation files (the "Software"), to deal
in the Software without restriction, including without limitation the rights
to use, copy, modify, merge, publish, distribute, sublicense, and/or sell
copies of the Software, and to permit persons to whom the Software is
furnished to do so, subject to the following conditions:

The above copyright notice and this permission notice shall be included in all
copies or substantial portions of the Software.

THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR
IMPLIED, INCLUDING BUT NOT LIMITED TO THE WARRANTIES OF MERCHANTABILITY,
FITNESS FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE
AUTHORS OR COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER
LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR OTHERWISE, ARISING FROM,
OUT OF OR IN CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN THE
SOFTWARE.
*/
