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
  var s4, h4, v4, d4, _5, g4, k4, b3 = i4.__k || y;
  for (w(t4) || (t4 = [t4]), l4 = H(r4, t4, b3, l4, g4 = t4.length), s4 = 0; s4 < g4; s4++) null != (v4 = r4.__k[s4]) && (h4 = ~v4.__i && b3[v4.__i] || p, v4.__i = s4, k4 = N(n3, v4, h4, f5, u4, o5, e4, l4, c4, a5), d4 = v4.__e, (h4.ref != v4.ref || 8 & h4.__u) && (h4.ref && E(h4.ref, null, v4, h4), v4.ref && a5.push(v4.ref, v4.__c || d4, v4)), _5 = _5 || d4, !(4 & v4.__u) || v4.__v && l4 && l4 == h4.__e && "function" == typeof v4.type ? "function" == typeof v4.type && void 0 !== k4 ? l4 = k4 : d4 && (l4 = d4.nextSibling) : l4 = I(v4, l4, n3, !h4.__v), h4.__ && (h4.__ = h4.__e = null), v4.__u &= -21);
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
  var s4, p4, v4, w4, d4, k4, b3, m5, M, C4, j4, H2, I2, q2, A4, O4, P4, T3, N2 = r4.type;
  if (r4.constructor !== h) return null;
  128 & i4.__u && (c4 = 32 & i4.__u, s4 = i4.__c.__z) && (r4.__u |= c4, p4 = o5 = [], 8 == s4.nodeType ? l4 = V(s4, o5) : o5.push(s4), l4 = o5[0] || l4), (s4 = n.__b) && s4(r4);
  n: if ("function" == typeof N2) {
    v4 = e4.length;
    try {
      if (m5 = r4.props, M = (s4 = N2.prototype) && s4.render, C4 = (s4 = N2.contextType) && f5[s4.__c], j4 = s4 ? C4 ? C4.props.value : s4.__ : f5, (w4 = i4.__c) ? (r4.__c = w4, 2 & w4.__g && (w4.__g |= 1)) : (M ? r4.__c = w4 = new N2(m5, j4) : (r4.__c = w4 = new x(m5, j4), w4.constructor = N2, w4.render = G), C4 && C4.sub(w4), w4.state || (w4.state = {}), w4.__n = f5, w4.__g |= 8, w4.__h = [], w4.__k = []), M && (w4.__s || (w4.__s = w4.state), N2.getDerivedStateFromProps && (w4.__s == w4.state && (w4.__s = _({}, w4.__s)), _(w4.__s, N2.getDerivedStateFromProps(m5, w4.__s)))), d4 = w4.props, k4 = w4.state, w4.__v = r4, i4.__c) {
        if (m5 !== d4 && M && !N2.getDerivedStateFromProps && w4.componentWillReceiveProps && w4.componentWillReceiveProps(m5, j4), r4.__v == i4.__v && !(8 & w4.__g) || !(4 & w4.__g) && w4.shouldComponentUpdate && false === w4.shouldComponentUpdate(m5, w4.__s, j4)) {
          r4.__v != i4.__v && (w4.props = m5, w4.state = w4.__s, w4.__g &= -9), r4.__e = i4.__e, r4.__k = i4.__k, r4.__k.some(function(n3) {
            n3 && (n3.__ = r4);
          }), y.push.apply(w4.__h, w4.__k), w4.__k = [], w4.__h.length && e4.push(w4), l4 = S(i4);
          break n;
        }
        w4.componentWillUpdate && w4.componentWillUpdate(m5, w4.__s, j4), M && w4.componentDidUpdate && w4.__h.push(function() {
          w4.componentDidUpdate(d4, k4, b3);
        });
      } else M && !N2.getDerivedStateFromProps && w4.componentWillMount && w4.componentWillMount(), M && w4.componentDidMount && w4.__h.push(w4.componentDidMount);
      w4.context = j4, w4.props = m5, w4.__P = t4, w4.__g &= -5, H2 = n.__r, I2 = M ? 1 : 25;
      do {
        w4.__g &= -9, H2 && H2(r4), s4 = w4.render(w4.props, w4.state = w4.__s, w4.context);
      } while (8 & w4.__g && --I2);
      M && (y.push.apply(w4.__h, w4.__k), w4.__k = []), w4.state = w4.__s, w4.getChildContext && (f5 = _({}, f5, w4.getChildContext())), M && i4.__c && w4.getSnapshotBeforeUpdate && (b3 = w4.getSnapshotBeforeUpdate(d4, k4)), q2 = s4 && s4.type === $ && null == s4.key ? s4.props.children : s4, m5.__P && (s4 = l4, u4 = (t4 = m5.__P).namespaceURI, c4 = o5 = null, i4.props && i4.props.__P != t4 && (i4.__k.some(function(n3) {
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
  var s4, h4, y5, w4, _5, k4, b3, m5, M = i4.props || p, $2 = r4.props, x4 = r4.type;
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
    for (s4 in $2) _5 = $2[s4], "children" == s4 ? w4 = _5 : "dangerouslySetInnerHTML" == s4 ? h4 = _5 : "value" == s4 ? k4 = _5 : "checked" == s4 ? b3 = _5 : l4 && "function" != typeof _5 || M[s4] === _5 || P(t4, s4, _5, M[s4], u4);
    h4 ? (l4 || y5 && (h4.__html == y5.__html || h4.__html == t4.innerHTML) || (t4.innerHTML = h4.__html), r4.__k = []) : (y5 && (t4.textContent = ""), ("foreignObject" == x4 || "http://www.w3.org/1998/Math/MathML" == u4 && v.test(x4)) && (u4 = "http://www.w3.org/1999/xhtml"), L(a5, w4, r4, i4, f5, u4, o5, e4, o5 ? o5[0] : i4.__k && S(i4, 0), l4, c4), o5 && o5.some(g)), l4 && "textarea" != x4 || (s4 = "value", "progress" == x4 && null == k4 ? t4.removeAttribute(s4) : null == k4 || k4 === t4[s4] && ("progress" != x4 || k4) || P(t4, s4, k4, M[s4], u4), s4 = "checked", null != b3 && b3 != t4[s4] && P(t4, s4, b3, M[s4], u4));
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
  let amount = value;
  let index = 0;
  while (amount >= 999.5 && index < units.length - 1) {
    amount /= step;
    index += 1;
  }
  return `${short(amount)} ${units[index]}`;
}
var bytes = (value) => scaled(value, 1024, ["B", "KiB", "MiB", "GiB", "TiB", "PiB"]);
function percent(share) {
  return share == null ? UNKNOWN : `${Math.round(share * 100)} %`;
}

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
function A2(n3, t4) {
  var r4 = m2(7);
  return C2(r4.__H, t4) && (r4.__ = n3(), r4.__H = t4), r4.__;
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

// node_modules/preact/jsx-runtime/dist/jsxRuntime.mjs
var f3 = /* @__PURE__ */ Symbol.for("pv");
var o3 = 0;
function a3(t4, e4, n3, u4, a5, i4) {
  e4 || (e4 = {});
  var c4, l4, p4 = e4;
  if ("ref" in p4 && "function" != typeof t4) for (l4 in p4 = {}, e4) "ref" == l4 ? c4 = e4[l4] : p4[l4] = e4[l4];
  var s4 = { type: t4, props: p4, key: n3, ref: c4, __k: null, __: null, __b: 0, __e: null, __c: null, constructor: f3, __v: --o3, __i: -1, __u: 0 };
  return (a5 || i4) && (s4.__source = a5, s4.__self = i4), n.vnode && n.vnode(s4), s4;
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
  return /* @__PURE__ */ a3("svg", { class: `glyph ${tone}`, viewBox: "0 0 16 16", "aria-hidden": "true", children: [
    /* @__PURE__ */ a3("path", { class: "body", d: body }),
    mark && /* @__PURE__ */ a3("path", { class: "mark", d: mark })
  ] });
}
function Status({ tone, children }) {
  return /* @__PURE__ */ a3("span", { class: `status ${tone}`, children: [
    /* @__PURE__ */ a3(Glyph, { tone }),
    /* @__PURE__ */ a3("span", { children })
  ] });
}

// src/ui/Layout.tsx
function Heading({ title, trail = [], tone, actions, children }) {
  y2(() => {
    document.title = `${title} \xB7 CODECO`;
  }, [title]);
  return /* @__PURE__ */ a3("div", { class: "heading", children: [
    /* @__PURE__ */ a3("div", { children: [
      trail.length > 0 && /* @__PURE__ */ a3("nav", { class: "trail", "aria-label": "Way here", children: trail.map(({ name, href }) => /* @__PURE__ */ a3("a", { href, children: name }, href)) }),
      /* @__PURE__ */ a3("h1", { children: [
        tone && /* @__PURE__ */ a3(Glyph, { tone }),
        /* @__PURE__ */ a3("span", { children: title })
      ] }),
      children && /* @__PURE__ */ a3("p", { class: "lead", children })
    ] }),
    actions && /* @__PURE__ */ a3("div", { class: "buttons", children: actions })
  ] });
}
function Panel({ title, note, tools, children }) {
  return /* @__PURE__ */ a3("section", { class: "panel", children: [
    /* @__PURE__ */ a3("header", { children: [
      /* @__PURE__ */ a3("h2", { children: title }),
      note && /* @__PURE__ */ a3("p", { class: "note", children: note }),
      tools && /* @__PURE__ */ a3("div", { class: "tools", children: tools })
    ] }),
    children
  ] });
}
function Scroller({ label, children }) {
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: WCAG 2.1.1 asks that keys can scroll it.
    // biome-ignore lint/a11y/useSemanticElements: a fieldset is for controls, and a section would be a landmark.
    /* @__PURE__ */ a3("div", { class: "scroller", role: "group", "aria-label": label, tabIndex: 0, children })
  );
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
var o4 = void 0;
function f4(i4) {
  var t4 = o4, n3 = r3;
  o4 = void 0;
  r3 = void 0;
  try {
    return i4();
  } finally {
    o4 = t4;
    r3 = n3;
  }
}
var v3 = void 0;
var e3 = 0;
var h3 = 0;
var s3 = 0;
var u3 = 0;
var c3 = void 0;
var a4 = 0;
function d2(i4) {
  if (void 0 !== o4) {
    var t4 = i4.n;
    if (void 0 === t4 || t4.t !== o4) {
      t4 = { i: 0, S: i4, p: o4.s, n: void 0, t: o4, e: void 0, x: void 0, r: t4 };
      if (void 0 !== o4.s) o4.s.n = t4;
      o4.s = t4;
      i4.n = t4;
      if (32 & o4.f) i4.S(t4);
      return t4;
    } else if (-1 === t4.i) {
      t4.i = 0;
      if (void 0 !== t4.n) {
        t4.n.p = t4.p;
        if (void 0 !== t4.p) t4.p.n = t4.n;
        t4.p = o4.s;
        t4.n = void 0;
        o4.s.n = t4;
        o4.s = t4;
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
    else f4(function() {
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
      if (void 0 === r4) f4(function() {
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
    f4(function() {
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
  return f4(function() {
    return i4.value;
  });
};
Object.defineProperty(l3.prototype, "value", { get: function() {
  var i4 = d2(this);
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
    a4++;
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
function b(i4) {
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
function _2(i4) {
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
function j2(i4, t4) {
  l3.call(this, void 0, t4);
  this.x = i4;
  this.s = void 0;
  this.g = a4 - 1;
  this.f = 4;
}
j2.prototype = new l3();
j2.prototype.h = function() {
  this.f &= -3;
  if (1 & this.f) return false;
  if (32 == (36 & this.f)) return true;
  this.f &= -5;
  if (this.g === a4) return true;
  this.g = a4;
  this.f |= 1;
  if (this.i > 0 && !w2(this)) {
    this.f &= -2;
    return true;
  }
  var i4 = o4;
  try {
    b(this);
    o4 = this;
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
  o4 = i4;
  _2(this);
  this.f &= -2;
  return true;
};
j2.prototype.S = function(i4) {
  if (void 0 === this.t) {
    this.f |= 36;
    for (var t4 = this.s; void 0 !== t4; t4 = t4.n) t4.S.S(t4);
  }
  l3.prototype.S.call(this, i4);
};
j2.prototype.U = function(i4) {
  if (void 0 !== this.t) {
    l3.prototype.U.call(this, i4);
    if (void 0 === this.t) {
      this.f &= -33;
      for (var t4 = this.s; void 0 !== t4; t4 = t4.n) t4.S.U(t4);
    }
  }
};
j2.prototype.N = function() {
  if (!(2 & this.f)) {
    this.f |= 6;
    for (var i4 = this.t; void 0 !== i4; i4 = i4.x) i4.t.N();
  }
};
Object.defineProperty(j2.prototype, "value", { get: function() {
  if (1 & this.f) throw new Error("Cycle detected");
  var i4 = d2(this);
  this.h();
  if (void 0 !== i4) i4.i = this.i;
  if (16 & this.f) throw this.v;
  return this.v;
} });
function p3(i4, t4) {
  return new j2(i4, t4);
}
function O3(i4) {
  var n3 = i4.j;
  i4.j = void 0;
  if ("function" == typeof n3) {
    e3++;
    var r4 = o4;
    o4 = void 0;
    try {
      n3();
    } catch (t4) {
      i4.x = void 0;
      i4.f &= -2;
      i4.f |= 8;
      m3(i4);
      throw t4;
    } finally {
      o4 = r4;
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
  if (o4 !== this) throw new Error("Out-of-order effect");
  _2(this);
  o4 = i4;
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
  b(this);
  e3++;
  var i4 = o4;
  o4 = this;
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
var b2 = "undefined" != typeof window && !!window.__PREACT_SIGNALS_DEVTOOLS__;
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
          if (b2) null == (i4 = this.y) || i4.call(this);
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
  return f4(n3);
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
function j3() {
  n2(function() {
    var n3;
    while (n3 = w3.shift()) m4.call(n3);
  });
}
function C3() {
  if (1 === w3.push(this)) (n.requestAnimationFrame || F2)(j3);
}

// src/live/clock.ts
var offsetMs = 0;
function memberTime() {
  return Date.now() + offsetMs;
}
var now = y3(memberTime());
function tick() {
  if (!document.hidden) now.value = memberTime();
}
setInterval(tick, 1e3);
document.addEventListener("visibilitychange", tick);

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

// src/router.ts
var address = y3(parseAddress(location.hash));
addEventListener("hashchange", () => {
  address.value = parseAddress(location.hash);
});
var moment = p3(() => {
  const at = Number(address.value.query.at);
  return Number.isSafeInteger(at) && at > 0 ? at : void 0;
});

// src/ui/Text.tsx
function Prose({ text }) {
  const parts = (text ?? "").split("`");
  if (parts.length % 2 === 0) return /* @__PURE__ */ a3($, { children: text });
  return /* @__PURE__ */ a3($, { children: parts.map((part, index) => index % 2 === 1 ? /* @__PURE__ */ a3("code", { children: part }, index) : part) });
}
function Command({ text }) {
  const [copied, setCopied] = s2();
  const copy = () => navigator.clipboard.writeText(text).then(
    () => setCopied(text),
    () => setCopied(void 0)
  );
  return /* @__PURE__ */ a3("div", { class: "command", children: [
    /* @__PURE__ */ a3("code", { children: text }),
    navigator.clipboard !== void 0 && /* @__PURE__ */ a3("button", { type: "button", class: "quiet", onClick: copy, children: copied === text ? "Copied" : "Copy" })
  ] });
}

// src/ui/Notice.tsx
function Notice({ tone, children }) {
  return /* @__PURE__ */ a3("div", { class: `notice ${tone}`, children: [
    /* @__PURE__ */ a3(Glyph, { tone }),
    /* @__PURE__ */ a3("div", { children })
  ] });
}
function Empty({ children }) {
  return /* @__PURE__ */ a3("p", { class: "empty", children });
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
  if (rows.length === 0) return /* @__PURE__ */ a3(Empty, { children: empty });
  const major = columns.filter(({ rank }) => rank !== "minor");
  const isWide = major.some(({ kind }) => kind === "prose") || major.filter(({ kind }) => kind === "plot").length > 1;
  const classOf = ({ kind, rank }) => [kind, rank].filter(Boolean).join(" ") || void 0;
  return /* @__PURE__ */ a3($, { children: [
    /* @__PURE__ */ a3(Scroller, { label, children: /* @__PURE__ */ a3("table", { class: isWide ? "stacked" : void 0, children: [
      /* @__PURE__ */ a3("thead", { children: /* @__PURE__ */ a3("tr", { children: columns.map((column) => /* @__PURE__ */ a3("th", { scope: "col", class: classOf(column), children: /* @__PURE__ */ a3("span", { class: column.kind === "buttons" ? "unseen" : void 0, children: column.title }) }, column.title)) }) }),
      /* @__PURE__ */ a3("tbody", { children: rows.slice(0, count).map((row, index) => /* @__PURE__ */ a3("tr", { class: isChosen?.(row) ? "chosen" : void 0, children: columns.map((column) => /* @__PURE__ */ a3("td", { class: classOf(column), "data-title": column.title, children: column.cell(row) }, column.title)) }, keyOf(row, index))) })
    ] }) }),
    rows.length > count && /* @__PURE__ */ a3("p", { class: "more", children: [
      /* @__PURE__ */ a3("button", { type: "button", onClick: () => setCount(count + ROWS_AT_ONCE), children: "Show more" }),
      whole(count),
      " of ",
      whole(rows.length),
      " are shown."
    ] })
  ] });
}

// src/collections.ts
function sum(items, amountOf) {
  return items.reduce((total, item) => total + amountOf(item), 0);
}
function highest(items, amountOf) {
  return items.reduce((most, item) => Math.max(most, amountOf(item)), 0);
}
var compareNames = new Intl.Collator("en", { numeric: true }).compare;

// src/ui/Plots.tsx
function length(share) {
  return `${(100 * Math.min(1, Math.max(0, share || 0))).toFixed(2)}%`;
}
function Meter({ share }) {
  return /* @__PURE__ */ a3("span", { class: "meter", "aria-hidden": "true", children: /* @__PURE__ */ a3("span", { style: { width: length(share) } }) });
}

// src/report/data.ts
function seconds(value) {
  return `${value.toFixed(1)}\xA0s`;
}
function figure(value, unit) {
  if (value == null) return "infinite";
  return `${unit === "%" ? Number(value.toFixed(2)) : short(value)} ${unit}`;
}
function endOf({ atS, end }, run) {
  if (end.kind === "at") return end.atS;
  return end.kind === "open" ? run.endS : atS;
}
function asSentence(clause) {
  return /^(c\d|hub-)/.test(clause) ? clause : clause.charAt(0).toUpperCase() + clause.slice(1);
}
function brokenInvariant(run) {
  return run.invariants.find(({ standing }) => standing === "broken");
}

// src/report/Faults.tsx
function Harmed({ incident }) {
  return /* @__PURE__ */ a3("span", { class: "harmed", children: [
    /* @__PURE__ */ a3("span", { class: `key ${incident.harm} ${incident.end.kind === "moment" ? "moment" : ""}` }),
    /* @__PURE__ */ a3("span", { children: asSentence(incident.words) })
  ] });
}
function duration({ atS, end }) {
  if (end.kind === "at")
    return end.atS - atS < 0.1 ? `${Math.round(1e3 * (end.atS - atS))} ms` : seconds(end.atS - atS);
  return end.kind === "open" ? "to the end" : "";
}
function IncidentTable({ label, incidents }) {
  return /* @__PURE__ */ a3(
    Table,
    {
      label,
      rows: incidents,
      keyOf: (_5, index) => index,
      empty: "No fault hit the fleet.",
      columns: [
        { title: "At", kind: "number", cell: ({ atS }) => seconds(atS) },
        { title: "Fault or order", kind: "prose", cell: (incident) => /* @__PURE__ */ a3(Harmed, { incident }) },
        { title: "Lasts", kind: "number", cell: duration }
      ]
    }
  );
}
function Faults({ run }) {
  return /* @__PURE__ */ a3($, { children: [
    run.incidentsLeftOut > 0 && /* @__PURE__ */ a3("p", { class: "note", children: [
      "Left out: the first ",
      counted(run.incidentsLeftOut, "entry", "entries"),
      "."
    ] }),
    /* @__PURE__ */ a3(IncidentTable, { label: "Faults and orders", incidents: run.incidents }),
    /* @__PURE__ */ a3("p", { class: "footnote", children: "An outage lasts until the last of its machines is back. Random requests of users are not listed, nor faults that found nothing to hit." })
  ] });
}

// src/report/Checks.tsx
var TONE = { held: "well", broken: "failed", unchecked: "unknown" };
var WORD = { held: "held", broken: "broken", unchecked: "not reached" };
var ORDER = ["broken", "unchecked", "held"];
var RECENT_S = 10;
var RECENT_MAX = 8;
var EVENTS_SHOWN = 8;
function Invariants({ run }) {
  const sorted = run.invariants.toSorted((a5, b3) => ORDER.indexOf(a5.standing) - ORDER.indexOf(b3.standing));
  return /* @__PURE__ */ a3(Panel, { title: "Invariants", note: run.breach != null && `as they stood at ${seconds(run.endS)}`, children: /* @__PURE__ */ a3("ul", { class: "invariants", children: sorted.map(({ number, title, meaning, standing }) => /* @__PURE__ */ a3("li", { children: [
    /* @__PURE__ */ a3("strong", { children: [
      title,
      " ",
      number != null && /* @__PURE__ */ a3("span", { class: "muted", children: [
        "I",
        number
      ] })
    ] }),
    /* @__PURE__ */ a3(Status, { tone: TONE[standing], children: WORD[standing] }),
    /* @__PURE__ */ a3("span", { class: "muted", children: /* @__PURE__ */ a3(Prose, { text: meaning }) })
  ] }, title)) }) });
}
function Gauge({ kpi }) {
  const { reading, atMost, atLeast, unit } = kpi;
  const limits = [atMost, atLeast].filter((limit) => limit != null);
  const value = reading.kind === "finite" ? reading.value : 0;
  const highest2 = Math.max(value, ...limits);
  const top = (unit === "%" && highest2 > 80 ? Math.max(100, highest2) : 1.25 * highest2) || 1;
  return /* @__PURE__ */ a3("span", { class: `gauge ${TONE[kpi.standing]}`, "aria-hidden": "true", children: [
    /* @__PURE__ */ a3("span", { class: "paint", style: { width: length(reading.kind === "infinite" ? 1 : value / top) } }),
    limits.map((limit) => /* @__PURE__ */ a3("span", { class: "limit", style: { left: length(limit / top) } }, limit))
  ] });
}
function readingOf({ reading, unit }) {
  if (reading.kind === "missing") return "never measured";
  return figure(reading.kind === "finite" ? reading.value : void 0, unit);
}
function limitsOf({ atMost, atLeast, unit }) {
  const limits = [
    atLeast != null && `at least ${figure(atLeast, unit)}`,
    atMost != null && `at most ${figure(atMost, unit)}`
  ];
  return limits.filter(Boolean).join(", ");
}
function Kpis({ kpis }) {
  const verdicts = { held: "met", broken: "missed", unchecked: "so far" };
  return /* @__PURE__ */ a3(Panel, { title: "Key performance indicators", children: /* @__PURE__ */ a3("ul", { class: "kpis", children: kpis.map((kpi, index) => /* @__PURE__ */ a3("li", { children: [
    /* @__PURE__ */ a3("span", { children: asSentence(kpi.about) }),
    /* @__PURE__ */ a3(Gauge, { kpi }),
    /* @__PURE__ */ a3("span", { children: [
      /* @__PURE__ */ a3("strong", { children: readingOf(kpi) }),
      " ",
      /* @__PURE__ */ a3("span", { class: "muted", children: limitsOf(kpi) })
    ] }),
    /* @__PURE__ */ a3(Status, { tone: TONE[kpi.standing], children: verdicts[kpi.standing] })
  ] }, index)) }) });
}
function Events({ lines }) {
  return /* @__PURE__ */ a3("ol", { class: "events", children: lines.map((line, index) => {
    const [time, ...words] = line.trim().split(" ");
    return /* @__PURE__ */ a3("li", { children: [
      /* @__PURE__ */ a3("span", { class: "muted", children: time }),
      " ",
      /* @__PURE__ */ a3("span", { children: words.join(" ") })
    ] }, index);
  }) });
}
function Breach({ run, breach }) {
  const broken = brokenInvariant(run);
  const recent = run.incidents.filter((incident) => endOf(incident, run) > run.endS - RECENT_S).slice(-RECENT_MAX);
  const earlier = breach.events.slice(0, -EVENTS_SHOWN);
  return /* @__PURE__ */ a3("section", { class: "panel breach failed", children: [
    /* @__PURE__ */ a3("header", { children: [
      /* @__PURE__ */ a3("h2", { children: [
        /* @__PURE__ */ a3(Glyph, { tone: "failed" }),
        " Broken at ",
        seconds(run.endS),
        ": ",
        broken?.title
      ] }),
      /* @__PURE__ */ a3("p", { children: /* @__PURE__ */ a3(Prose, { text: broken?.meaning }) })
    ] }),
    /* @__PURE__ */ a3("pre", { class: "detail", children: breach.detail }),
    /* @__PURE__ */ a3("div", { class: recent.length > 0 ? "halves" : void 0, children: [
      recent.length > 0 && /* @__PURE__ */ a3("div", { class: "inset", children: [
        /* @__PURE__ */ a3("h3", { children: "The last faults and orders" }),
        /* @__PURE__ */ a3(IncidentTable, { label: "The last faults and orders", incidents: recent })
      ] }),
      /* @__PURE__ */ a3("div", { class: "inset", children: [
        /* @__PURE__ */ a3("h3", { children: "The last events" }),
        earlier.length > 0 && /* @__PURE__ */ a3("details", { children: [
          /* @__PURE__ */ a3("summary", { children: counted(earlier.length, "earlier event") }),
          /* @__PURE__ */ a3(Events, { lines: earlier })
        ] }),
        /* @__PURE__ */ a3(Events, { lines: breach.events.slice(-EVENTS_SHOWN) })
      ] })
    ] })
  ] });
}

// src/report/Runs.tsx
var ROWS_AT_FIRST = 10;
function RunTable({ runs }) {
  const [isOpen, setOpen] = s2(false);
  const slowest = highest(runs, ({ settledS }) => settledS);
  const settled = ({ settledS }) => /* @__PURE__ */ a3("span", { class: "room", children: [
    /* @__PURE__ */ a3(Meter, { share: settledS / slowest }),
    /* @__PURE__ */ a3("span", { children: seconds(settledS) })
  ] });
  return /* @__PURE__ */ a3($, { children: [
    /* @__PURE__ */ a3(
      Table,
      {
        label: "Runs",
        rows: isOpen ? runs : runs.slice(0, ROWS_AT_FIRST),
        keyOf: ({ seed }) => seed,
        empty: "No run came before it.",
        columns: [
          { title: "Seed", cell: ({ seed }) => seed },
          { title: "Invariants", cell: () => /* @__PURE__ */ a3(Status, { tone: "well", children: "held" }) },
          { title: "Settled after", kind: "plot", cell: settled },
          { title: "Length", kind: "number", rank: "minor", cell: ({ simulatedS }) => seconds(simulatedS) },
          { title: "Kills", kind: "number", cell: ({ crashes }) => whole(crashes) },
          {
            title: "New leaders",
            kind: "number",
            rank: "minor",
            cell: ({ successions }) => whole(successions)
          },
          { title: "Moves", kind: "number", rank: "minor", cell: ({ moves }) => whole(moves) },
          { title: "Digest", kind: "number", rank: "minor", cell: ({ digest }) => /* @__PURE__ */ a3("code", { children: digest }) }
        ]
      }
    ),
    !isOpen && runs.length > ROWS_AT_FIRST && /* @__PURE__ */ a3("p", { class: "more", children: [
      /* @__PURE__ */ a3("button", { type: "button", onClick: () => setOpen(true), children: "Show more" }),
      ROWS_AT_FIRST,
      " of ",
      whole(runs.length),
      " are shown."
    ] })
  ] });
}
function Runs({ range, run }) {
  const { totals, runs, passed, seeds } = range;
  const note = totals != null && `settled ${seconds(totals.settledMedianS)} after the faults in the median, and ${seconds(totals.settledWorstS)} at worst (seed ${totals.slowestSeed})`;
  const later = seeds - passed - 1;
  return /* @__PURE__ */ a3(Panel, { title: "Runs", note, children: [
    totals == null && /* @__PURE__ */ a3(Notice, { tone: "failed", children: [
      "Seed ",
      run.seed,
      " failed",
      passed > 0 && `, after ${counted(passed, "run")} had passed`,
      ".",
      later > 0 && ` A failure ends the range, so nothing is known of ${counted(later, "later seed")}.`
    ] }),
    runs.length > 0 && /* @__PURE__ */ a3(RunTable, { runs }),
    passed > runs.length && /* @__PURE__ */ a3("p", { class: "note", children: [
      "Left out: ",
      counted(passed - runs.length, "later run"),
      ", which passed too."
    ] }),
    totals != null && totals.kpis.length > 0 && /* @__PURE__ */ a3(
      Table,
      {
        label: "Key performance indicators of all runs",
        rows: totals.kpis,
        keyOf: (_5, index) => index,
        empty: "",
        columns: [
          { title: "KPI, over all runs", kind: "prose", cell: ({ about }) => asSentence(about) },
          { title: "Least", kind: "number", rank: "minor", cell: ({ least, unit }) => figure(least, unit) },
          { title: "Median", kind: "number", cell: ({ median, unit }) => figure(median, unit) },
          { title: "Most", kind: "number", rank: "minor", cell: ({ most, unit }) => figure(most, unit) },
          { title: "Limit", kind: "number", cell: ({ bound }) => bound }
        ]
      }
    )
  ] });
}

// src/report/Tiles.tsx
function Tile({
  title,
  value,
  unit,
  children
}) {
  return /* @__PURE__ */ a3("li", { class: "figure", children: [
    /* @__PURE__ */ a3("span", { class: "muted", children: title }),
    /* @__PURE__ */ a3("span", { class: "muted", children: [
      /* @__PURE__ */ a3("strong", { children: value }),
      " ",
      unit
    ] }),
    /* @__PURE__ */ a3("span", { class: "note", children })
  ] });
}
function FaultTile({ run }) {
  const count = (harm) => run.incidents.filter((incident) => incident.harm === harm).length;
  const kinds = Object.entries({ outage: count("down"), cut: count("cut"), impairment: count("impaired") }).filter(([, number]) => number > 0).map(([noun, number]) => counted(number, noun));
  return /* @__PURE__ */ a3(Tile, { title: "Faults", value: whole(run.faults), children: run.incidentsLeftOut > 0 ? "only the last ones are shown" : run.faults > 0 ? kinds.join(", ") : "a calm run" });
}
function ReadyTile({ run }) {
  const first = run.incidents.find(({ harm, atS }) => harm !== "order" && atS > 0);
  const fromS = run.incidentsLeftOut > 0 ? 0 : first?.atS ?? 0;
  const samples = run.samples.filter(({ atS }) => atS >= fromS);
  const wanted = sum(samples, ({ wanted: wanted2 }) => wanted2);
  const last = samples.at(-1);
  if (wanted === 0 || last === void 0) {
    return /* @__PURE__ */ a3(Tile, { title: "Replicas ready", value: "\u2013", children: "none was wanted" });
  }
  const percent2 = Math.floor(1e3 * sum(samples, ({ ready }) => ready) / wanted) / 10;
  return /* @__PURE__ */ a3(Tile, { title: "Replicas ready", value: `${percent2} %`, unit: "on average", children: [
    fromS > 0 && `from ${seconds(fromS)} on; `,
    whole(last.ready),
    " of ",
    whole(last.wanted),
    " at the end"
  ] });
}
function Tiles({ run }) {
  const held = run.invariants.filter(({ standing }) => standing === "held").length;
  const unchecked = run.invariants.filter(({ standing }) => standing === "unchecked").length;
  return /* @__PURE__ */ a3("ul", { class: "figures", children: [
    /* @__PURE__ */ a3(Tile, { title: "Invariants", value: whole(held), unit: `of ${run.invariants.length} held`, children: run.breach == null ? "none was broken" : `1 broken${unchecked > 0 ? `, ${unchecked} not reached` : ""}` }),
    /* @__PURE__ */ a3(FaultTile, { run }),
    /* @__PURE__ */ a3(ReadyTile, { run }),
    run.settledS == null ? /* @__PURE__ */ a3(Tile, { title: "Stopped", value: seconds(run.endS), children: "at the violation" }) : /* @__PURE__ */ a3(Tile, { title: "Settled", value: seconds(run.settledS.all), unit: "after the faults", children: [
      "replicas in ",
      seconds(run.settledS.workloads),
      ", members in ",
      seconds(run.settledS.members)
    ] })
  ] });
}

// src/report/Curves.tsx
var machines = (run) => run.hubs + run.clusters * run.nodesPerCluster;
var MAIN_CURVES = [
  {
    name: "Replicas ready",
    amount: ({ ready }) => ready,
    full: ({ wanted }) => wanted,
    text: ({ ready, wanted }) => `${whole(ready)} of ${whole(wanted)} wanted`,
    isTall: true
  },
  {
    name: "Clusters with a leader",
    amount: ({ led }) => led,
    full: (_5, run) => run.clusters,
    text: ({ led }, run) => `${whole(led)} of ${whole(run.clusters)}`
  },
  {
    name: "Members up",
    amount: ({ up }) => up,
    full: (_5, run) => machines(run),
    text: ({ up }, run) => `${whole(up)} of ${whole(machines(run))}`
  },
  { name: "Replicas moved", amount: ({ moves }) => moves, text: ({ moves }) => `${whole(moves)} so far` }
];
var FURTHER_CURVES = [
  { name: "Neighbours seen", amount: ({ seen }) => seen, full: () => 1, text: ({ seen }) => percent(seen) },
  {
    name: "Undelivered",
    amount: ({ refusals }) => refusals,
    text: ({ refusals }) => `${whole(refusals)} so far`
  },
  {
    name: "Traffic",
    amount: ({ sent }) => sent?.bytes,
    text: ({ sent }) => sent ? `${bytes(sent.bytes)}/s a member` : UNKNOWN
  },
  {
    name: "Messages",
    amount: ({ sent }) => sent?.messages,
    text: ({ sent }) => sent ? `${short(sent.messages)}/s a member` : UNKNOWN
  },
  { name: "Power", amount: ({ powerW }) => powerW, text: ({ powerW }) => `${whole(powerW)} W` }
];
function Plot({ run, curve }) {
  const { samples, endS } = run;
  const fullOf = (sample) => curve.full?.(sample, run) ?? 0;
  const top = highest(samples, (sample) => Math.max(curve.amount(sample) ?? 0, fullOf(sample))) || 1;
  const y5 = (amount) => (1 - amount / top).toFixed(4);
  const paths = { line: "", fill: "", full: "", lack: "" };
  samples.forEach((sample, index) => {
    const amount = curve.amount(sample);
    if (amount == null) return;
    const before = samples[index - 1];
    const from = (sample.atS / endS).toFixed(5);
    const to = ((samples[index + 1]?.atS ?? endS) / endS).toFixed(5);
    const start = before === void 0 || curve.amount(before) == null ? `M${from} ` : "V";
    paths.line += `${start}${y5(amount)}H${to}`;
    paths.full += `${start}${y5(fullOf(sample))}H${to}`;
    paths.fill += `M${from} 1V${y5(amount)}H${to}V1z`;
    if (amount < fullOf(sample))
      paths.lack += `M${from} ${y5(amount)}V${y5(fullOf(sample))}H${to}V${y5(amount)}z`;
  });
  return /* @__PURE__ */ a3("div", { class: curve.isTall ? "plot tall" : "plot", children: /* @__PURE__ */ a3("svg", { class: "area", viewBox: "0 0 1 1", preserveAspectRatio: "none", "aria-hidden": "true", children: [
    /* @__PURE__ */ a3("path", { class: "fill", d: paths.fill }),
    /* @__PURE__ */ a3("path", { class: "lack", d: paths.lack }),
    curve.isTall && /* @__PURE__ */ a3("path", { class: "full", d: paths.full }),
    /* @__PURE__ */ a3("path", { class: "line", d: paths.line })
  ] }) });
}

// src/report/Lanes.tsx
var ROWS_MAX = 6;
var ROW_PX = 17;
var SHARE_MIN = 6e-3;
function Row({
  name,
  value,
  children
}) {
  return /* @__PURE__ */ a3("div", { class: "row", children: [
    /* @__PURE__ */ a3("div", { class: "name", children: [
      /* @__PURE__ */ a3("strong", { children: name }),
      value !== void 0 && /* @__PURE__ */ a3("span", { children: value })
    ] }),
    /* @__PURE__ */ a3("div", { class: "course", children })
  ] });
}
function Incidents({ run, incidents }) {
  const rowEnds = [];
  const marks = incidents.map((incident, index) => {
    const from = incident.atS / run.endS;
    const share = Math.max(SHARE_MIN, endOf(incident, run) / run.endS - from);
    const free = rowEnds.findIndex((end) => end <= from);
    const crowded = rowEnds.length < ROWS_MAX ? rowEnds.length : rowEnds.indexOf(Math.min(...rowEnds));
    const row = free >= 0 ? free : crowded;
    rowEnds[row] = from + share + SHARE_MIN / 3;
    const isMoment = incident.end.kind === "moment";
    const style = {
      left: length(from),
      top: `${row * ROW_PX}px`,
      width: isMoment ? void 0 : length(Math.min(share, 1 - from))
    };
    return /* @__PURE__ */ a3("span", { class: `incident ${incident.harm} ${isMoment ? "moment" : ""}`, style, children: !isMoment && /* @__PURE__ */ a3("span", { children: incident.words }) }, index);
  });
  return /* @__PURE__ */ a3("div", { class: "incidents", "aria-hidden": "true", style: { height: `${rowEnds.length * ROW_PX}px` }, children: marks });
}
function Leads({ run, tenures }) {
  let term = 0;
  return /* @__PURE__ */ a3("div", { class: "leads", "aria-hidden": "true", children: tenures.map(({ fromS, lead }, index) => {
    const share = ((tenures[index + 1]?.fromS ?? run.endS) - fromS) / run.endS;
    const isElected = lead != null && lead.term !== term;
    term = lead?.term ?? term;
    const state = lead == null ? term === 0 ? "unborn" : "vacant" : lead.isBraked ? "braked" : "led";
    return /* @__PURE__ */ a3(
      "span",
      {
        class: `tenure ${state} ${isElected ? "elected" : ""}`,
        style: { left: length(fromS / run.endS), width: length(share) },
        children: lead != null && /* @__PURE__ */ a3("span", { children: lead.node })
      },
      fromS
    );
  }) });
}
function leadAt({ tenures }, atS) {
  const lead = tenures.findLast(({ fromS }) => fromS <= atS)?.lead;
  if (lead == null) return "no leader";
  return `${lead.node}, ${lead.isBraked ? "circuit breaker open" : `term ${lead.term}`}`;
}
function FleetLanes({ run }) {
  const ofFleet = run.incidents.filter(({ isFleetWide }) => isFleetWide);
  return /* @__PURE__ */ a3($, { children: [
    ofFleet.length > 0 && /* @__PURE__ */ a3(Row, { name: "Fleet", children: /* @__PURE__ */ a3(Incidents, { run, incidents: ofFleet }) }),
    run.hubs > 0 && /* @__PURE__ */ a3(Row, { name: run.hubs === 1 ? "Hub" : "Hubs", children: /* @__PURE__ */ a3(Incidents, { run, incidents: run.incidents.filter(({ hitsHub }) => hitsHub) }) })
  ] });
}
function ClusterCourse({ run, lane }) {
  return /* @__PURE__ */ a3($, { children: [
    /* @__PURE__ */ a3(Leads, { run, tenures: lane.tenures }),
    /* @__PURE__ */ a3(
      Incidents,
      {
        run,
        incidents: run.incidents.filter(({ clusters }) => clusters.includes(lane.cluster))
      }
    )
  ] });
}

// src/report/TimeLine.tsx
var TICKS_MAX = 8;
var STEPS = 200;
var READOUT_MAX = 6;
var has = (harm) => (run) => run.incidents.some((incident) => incident.harm === harm);
var hasBrake = (run) => run.lanes.some(({ tenures }) => tenures.some(({ lead }) => lead?.isBraked));
var LEGEND = [
  { key: "led elected", name: "leader, from its election" },
  { key: "vacant", name: "no leader" },
  { key: "braked", name: "leader with an open circuit breaker", occursIn: hasBrake },
  { key: "down", name: "killed or off", occursIn: has("down") },
  { key: "cut", name: "cut off", occursIn: has("cut") },
  { key: "impaired", name: "slow, lossy or wrong", occursIn: has("impaired") },
  { key: "order moment", name: "order", occursIn: has("order") },
  { key: "lack", name: "missing, in a plot" }
];
function ticks(endS) {
  const power = 10 ** Math.floor(Math.log10(endS / TICKS_MAX));
  const step = ([1, 2, 5].find((factor) => factor * power * TICKS_MAX >= endS) ?? 10) * power;
  return Array.from({ length: Math.ceil(0.93 * endS / step) }, (_5, index) => index * step);
}
function inForce(run, atS) {
  const slackS = run.endS / STEPS;
  const incidents = run.incidents.filter((incident) => {
    const endS = endOf(incident, run);
    const marginS = endS - incident.atS < slackS ? slackS : 0;
    return incident.atS - marginS <= atS && atS <= endS + marginS;
  });
  return incidents.reverse();
}
function Readout({ run, cursor }) {
  const incidents = inForce(run, cursor.atS);
  const share = cursor.atS / run.endS;
  return /* @__PURE__ */ a3($, { children: [
    /* @__PURE__ */ a3("div", { class: "cursor", style: { left: length(share) } }),
    /* @__PURE__ */ a3(
      "div",
      {
        class: `readout ${share > 0.5 ? "left" : "right"}`,
        style: { "--at": length(share), top: `${cursor.topPx}px` },
        children: [
          /* @__PURE__ */ a3("strong", { children: seconds(cursor.atS) }),
          incidents.length === 0 && /* @__PURE__ */ a3("span", { class: "muted", children: "No fault" }),
          incidents.slice(0, READOUT_MAX).map((incident, index) => /* @__PURE__ */ a3(Harmed, { incident }, index)),
          incidents.length > READOUT_MAX && /* @__PURE__ */ a3("span", { class: "muted", children: [
            "and ",
            whole(incidents.length - READOUT_MAX),
            " more"
          ] })
        ]
      }
    )
  ] });
}
function Milestones({ run }) {
  const { faultsEndS, settledS, endS } = run;
  const healingS = settledS?.all ?? endS - (faultsEndS ?? endS);
  const roomS = endS / 22;
  const side = endS - (faultsEndS ?? 0) - healingS > roomS ? "outside" : healingS > roomS ? "inside" : void 0;
  return /* @__PURE__ */ a3($, { children: [
    faultsEndS != null && /* @__PURE__ */ a3("div", { class: "healing", style: { left: length(faultsEndS / endS), width: length(healingS / endS) }, children: [
      faultsEndS > endS / 4 && (run.breach == null || healingS > 3 * roomS) && /* @__PURE__ */ a3("span", { class: "before", children: "no new faults" }),
      settledS != null && side && /* @__PURE__ */ a3("span", { class: `after ${side}`, children: "settled" })
    ] }),
    run.breach != null && /* @__PURE__ */ a3("div", { class: "stop", children: /* @__PURE__ */ a3("span", { children: "broken" }) })
  ] });
}
function Omissions({ run }) {
  const others = run.clusters - run.lanes.length;
  const last = run.samples.at(-1);
  const { faultsEndS } = run;
  const outlasts = faultsEndS != null && run.incidents.some((it) => it.harm === "down" && endOf(it, run) > faultsEndS);
  const waits = run.breach == null && last !== void 0 && last.ready < last.wanted;
  return /* @__PURE__ */ a3("p", { class: "footnote", children: [
    others > 0 && `Left out: the lanes of ${counted(others, "cluster")}. Those shown differ most in what hit them; the plots cover the whole fleet. `,
    run.incidentsLeftOut > 0 && `Left out: the first ${whole(run.incidentsLeftOut)} of the faults and orders. `,
    outlasts && "Outages can outlast the time for new faults: machines take a moment to start, and a rolling restart goes on to its last node. ",
    waits && "The replicas that are missing at the end may rightly wait, for example for a node that fits. ",
    "Leaders and plots are sampled every ",
    short(run.intervalS),
    " s. The figures beside them are those of the cursor, or of the end."
  ] });
}
function TimeLine({ run }) {
  const [cursor, setCursor] = s2();
  const [showsAll, setShowsAll] = s2(false);
  const atS = cursor?.atS ?? run.endS;
  const sample = run.samples.findLast((sample2) => sample2.atS <= atS);
  const drawn = A2(
    () => ({
      fleet: /* @__PURE__ */ a3(FleetLanes, { run }),
      lanes: run.lanes.map((lane) => /* @__PURE__ */ a3(ClusterCourse, { run, lane }, lane.name)),
      plots: [...MAIN_CURVES, ...FURTHER_CURVES].map((curve) => /* @__PURE__ */ a3(Plot, { run, curve }, curve.name))
    }),
    [run]
  );
  if (run.endS === 0) return null;
  const point = (event) => {
    const box = event.currentTarget.getBoundingClientRect();
    const share = Math.min(1, Math.max(0, (event.clientX - box.left) / box.width));
    setCursor({ atS: share * run.endS, topPx: event.clientY - box.top + 14 });
  };
  const slide = (event) => {
    setCursor({
      atS: run.endS * event.currentTarget.valueAsNumber / STEPS,
      topPx: 44
    });
  };
  const curves = showsAll ? [...MAIN_CURVES, ...FURTHER_CURVES] : MAIN_CURVES;
  const spoken = [
    seconds(atS),
    sample && `${sample.ready} of ${counted(sample.wanted, "replica")} ready`,
    ...inForce(run, atS).slice(0, READOUT_MAX).map(({ words }) => words)
  ];
  const tools = /* @__PURE__ */ a3("button", { type: "button", class: "quiet", onClick: () => setShowsAll(!showsAll), children: showsAll ? "Fewer plots" : "More plots" });
  return /* @__PURE__ */ a3(Panel, { title: "Time line", tools, children: [
    /* @__PURE__ */ a3("div", { class: "chart", children: [
      /* @__PURE__ */ a3("div", { class: "backdrop", "aria-hidden": "true", children: [
        ticks(run.endS).map((tick2) => /* @__PURE__ */ a3("span", { class: "tick", style: { left: length(tick2 / run.endS) }, children: [
          short(tick2),
          " s"
        ] }, tick2)),
        /* @__PURE__ */ a3(Milestones, { run })
      ] }),
      drawn.fleet,
      run.lanes.map((lane, index) => /* @__PURE__ */ a3(Row, { name: lane.name, value: leadAt(lane, atS), children: drawn.lanes[index] }, lane.name)),
      /* @__PURE__ */ a3("div", { class: "curves", children: curves.map((curve, index) => /* @__PURE__ */ a3(Row, { name: curve.name, value: sample && curve.text(sample, run), children: drawn.plots[index] }, curve.name)) }),
      /* @__PURE__ */ a3(
        "div",
        {
          class: "glass",
          onPointerDown: point,
          onPointerMove: point,
          onPointerLeave: ({ pointerType }) => pointerType === "mouse" && setCursor(void 0),
          children: [
            /* @__PURE__ */ a3(
              "input",
              {
                type: "range",
                class: "unseen",
                "aria-label": "Moment of the run",
                "aria-valuetext": spoken.join("; "),
                max: STEPS,
                value: Math.round(STEPS * atS / run.endS),
                onInput: slide,
                onFocus: slide,
                onBlur: () => setCursor(void 0)
              }
            ),
            cursor !== void 0 && /* @__PURE__ */ a3(Readout, { run, cursor })
          ]
        }
      )
    ] }),
    /* @__PURE__ */ a3("ul", { class: "legend", children: LEGEND.filter(({ occursIn }) => occursIn?.(run) ?? true).map(({ key, name }) => /* @__PURE__ */ a3("li", { children: [
      /* @__PURE__ */ a3("span", { class: `key ${key}` }),
      name
    ] }, key)) }),
    /* @__PURE__ */ a3(Omissions, { run })
  ] });
}

// src/report/Page.tsx
function verdict({ run, range }) {
  const broken = brokenInvariant(run);
  if (broken !== void 0) {
    const what = run.kpis.some(({ standing }) => standing === "broken") ? "missed a limit" : "violated an invariant";
    return { title: `Seed ${run.seed} ${what} after ${seconds(run.endS)}`, tone: "failed" };
  }
  if (range != null) {
    const title2 = `Every invariant held in ${counted(range.seeds, "run")}`;
    const isPartial = (range.totals?.missing.length ?? 0) > 0;
    return isPartial ? { title: `${title2}, but not all was tried`, tone: "warning" } : { title: title2, tone: "well" };
  }
  const title = run.faults > 0 ? `Every invariant held through ${counted(run.faults, "fault")}` : "Every invariant held";
  return { title, tone: "well" };
}
function fleetOf({ hubs, clusters, nodesPerCluster }) {
  const sites = `${counted(clusters, "cluster")} of ${counted(nodesPerCluster, "node")}`;
  return `${sites} and ${hubs === 0 ? "no hub" : counted(hubs, "hub")}`;
}
function switchTheme() {
  const { dataset } = document.documentElement;
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  dataset.theme = (dataset.theme ?? system) === "dark" ? "light" : "dark";
}
function Top({ scenario }) {
  const icon = document.querySelector("link[rel=icon]")?.href;
  return /* @__PURE__ */ a3("header", { class: "top", children: /* @__PURE__ */ a3("div", { class: "bar", children: [
    /* @__PURE__ */ a3("span", { class: "brand", children: [
      /* @__PURE__ */ a3("img", { src: icon, alt: "", width: 22, height: 22 }),
      "CODECO"
    ] }),
    /* @__PURE__ */ a3("span", { class: "subject muted", children: [
      "Simulation of ",
      /* @__PURE__ */ a3("strong", { children: scenario })
    ] }),
    /* @__PURE__ */ a3(
      "button",
      {
        type: "button",
        class: "quiet round",
        "aria-label": "Switch between light and dark",
        onClick: switchTheme,
        children: /* @__PURE__ */ a3("svg", { class: "icon", viewBox: "0 0 16 16", "aria-hidden": "true", children: /* @__PURE__ */ a3("path", { d: "M13.5 9.5A6 6 0 0 1 6.5 2.5a6 6 0 1 0 7 7" }) })
      }
    )
  ] }) });
}
function Figures({ run }) {
  return /* @__PURE__ */ a3("details", { class: "panel", children: [
    /* @__PURE__ */ a3("summary", { children: "All counts of this run, and its traffic" }),
    /* @__PURE__ */ a3("div", { class: "halves", children: [
      /* @__PURE__ */ a3(
        Table,
        {
          label: "Counts",
          rows: run.counts,
          keyOf: ({ name }) => name,
          empty: "Nothing was counted.",
          columns: [
            { title: "Event", kind: "prose", cell: ({ name }) => name },
            { title: "Count", kind: "number", cell: ({ count }) => whole(count) }
          ]
        }
      ),
      /* @__PURE__ */ a3(
        Table,
        {
          label: "Traffic",
          rows: run.traffic,
          keyOf: ({ kind }) => kind,
          empty: "Nothing was sent.",
          columns: [
            { title: "Traffic", cell: ({ kind }) => kind },
            { title: "Messages", kind: "number", cell: ({ messages }) => whole(messages) },
            { title: "Size", kind: "number", cell: (row) => bytes(row.bytes) }
          ]
        }
      )
    ] })
  ] });
}
function Page({ report: report2 }) {
  const { run, range } = report2;
  const missing = range?.totals?.missing ?? [];
  const replay = run.breach == null ? report2.replay : `${report2.replay} --trace`;
  return /* @__PURE__ */ a3($, { children: [
    /* @__PURE__ */ a3(Top, { scenario: report2.scenario }),
    /* @__PURE__ */ a3("main", { children: [
      /* @__PURE__ */ a3(
        Heading,
        {
          ...verdict(report2),
          actions: /* @__PURE__ */ a3(Command, { text: run.breach == null && range ? range.command : replay }),
          children: [
            report2.about,
            " ",
            /* @__PURE__ */ a3("span", { class: "muted", children: [
              range == null && `Seed ${run.seed}: `,
              fleetOf(run),
              range == null && `, for ${seconds(run.endS)} of virtual time`,
              "."
            ] })
          ]
        }
      ),
      missing.length > 0 && /* @__PURE__ */ a3(Notice, { tone: "warning", children: [
        "The scenario requires events that no run had, so nothing is shown about them: ",
        missing.join(", "),
        ". Run more seeds."
      ] }),
      range != null && /* @__PURE__ */ a3(Runs, { range, run }),
      range != null && /* @__PURE__ */ a3("div", { class: "heading part", children: [
        /* @__PURE__ */ a3("div", { children: /* @__PURE__ */ a3("h2", { children: [
          "Seed ",
          run.seed,
          ", the first ",
          run.breach == null ? "run" : "that failed"
        ] }) }),
        run.breach == null && /* @__PURE__ */ a3(Command, { text: replay })
      ] }),
      run.breach != null && /* @__PURE__ */ a3(Breach, { run, breach: run.breach }),
      /* @__PURE__ */ a3(Tiles, { run }),
      /* @__PURE__ */ a3(TimeLine, { run }),
      run.kpis.length > 0 && /* @__PURE__ */ a3(Kpis, { kpis: run.kpis }),
      /* @__PURE__ */ a3("div", { class: "halves lists", children: [
        /* @__PURE__ */ a3(Panel, { title: "What happened", children: /* @__PURE__ */ a3(Faults, { run }) }),
        /* @__PURE__ */ a3(Invariants, { run })
      ] }),
      /* @__PURE__ */ a3(Figures, { run }),
      /* @__PURE__ */ a3("p", { class: "footnote", children: [
        "CODECO ",
        report2.version,
        " ran its own code for elections, placement and gossip on simulated machines, disks, clocks and networks. With this version the same seed gives the same run",
        run.digest != null && `, whose digest is ${run.digest}`,
        "."
      ] })
    ] })
  ] });
}

// src/report/main.tsx
var report = JSON.parse(document.getElementById("data")?.textContent ?? "");
var root = document.getElementById("page");
if (root !== null) J(/* @__PURE__ */ a3(Page, { report }), root);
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
